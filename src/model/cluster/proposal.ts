/** A change that has not been made yet, as an operation or `apply` describes it. Null removes an object. */
import type { SettingSection } from './settings.ts'

type Written = Readonly<Record<string, unknown>>
type ByName<Value> = Readonly<Record<string, Value | null>> | undefined

export type ServerProposal =
  | { readonly entry: Written }
  | { readonly patch: Written }
  | { readonly version: number | undefined }

export type Proposal = {
  readonly servers?: ByName<ServerProposal>
  readonly workflows?: ByName<Written>
  readonly groups?: ByName<Written>
  readonly settings?: Readonly<Partial<Record<SettingSection, unknown>>> | undefined
  /** The roles of API keys. */
  readonly keys?: ByName<readonly string[]>
}
