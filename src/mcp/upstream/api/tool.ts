/** What a link needs from the tools of an API, whether they are the five methods or a document's operations. */
import { fileArgumentOf, type ApiMethod, type ApiSettings } from '../../../model/server/http-api.ts'
import { suggestion } from '../../../std/text/suggestion.ts'
import { shortList } from '../../../std/text/short-list.ts'
import type { InputFile, OutputFile, StepFiles } from '../../calls/step-files.ts'

export type Arguments = Readonly<Record<string, unknown>>

/** A name and a value of a query or form, both percent-encoded. */
export type Pair = readonly [name: string, value: string]

/** A place below the base URL. `path` is percent-encoded, and is empty or starts with a slash. */
export type Target = { readonly path: string; readonly query: readonly Pair[] }

export type ApiRequest = Target & {
  /** By lower-case name. */
  readonly headers: Readonly<Record<string, string>>
  readonly accept: string | null
  readonly body: { readonly mediaType: string; readonly text: string } | BytesBody | null
  readonly saveAs?: OutputFile | undefined
}

export type BodyPart = Buffer | InputFile

export type BytesBody = {
  readonly mediaType: string
  readonly isMultipart: boolean
  /** Stands for the content in an idempotency key. */
  readonly digest: string
  readonly parts: readonly BodyPart[]
}

export type ApiTool = {
  readonly method: ApiMethod
  /** Its entry in `tools/list`, as JSON text. */
  definition(): string
  /** `bodyText` is the argument `body` as the caller wrote it. Throws ArgumentError. */
  request(given: Arguments, bodyText: string | undefined, files: StepFiles | undefined): ApiRequest
  /** The arguments that request the target of a next link. Throws ArgumentError if there are none. */
  argumentsFor(next: Target, given: Arguments): Arguments
  /** The document's other operations that a request with this tool's method and this path may call. */
  othersAt?(path: string): string[]
}

export type ApiTools = ReadonlyMap<string, ApiTool>

/** The request is not sent, and the caller gets the message as a tool error. */
export class ArgumentError extends Error {}

export const quoted = (text: string): string => JSON.stringify(text.slice(0, 200))

/** An ignored argument could be a misspelt filter, and the request would then affect too much. */
export function refuseUnknown(given: Arguments, known: readonly string[], { files }: ApiSettings): void {
  const unknown = Object.keys(given).find((name) => !known.includes(name))
  if (unknown === undefined) return
  if (!files && fileArgumentOf(unknown) !== undefined)
    throw new ArgumentError(`unknown argument ${quoted(unknown)}; it needs api.files in the server's entry`)
  const taken = known.length === 0 ? 'none' : shortList(known, 30)
  throw new ArgumentError(`unknown argument ${quoted(unknown)}; the tool takes ${taken}${suggestion(unknown, known)}`)
}

export function descriptionOf(own: string, { description }: ApiSettings): string {
  return description ? `${description.trim()}\n\n${own}` : own
}

/** The router repeats the calls of an API's tool that has `readOnlyHint`. */
export function annotationsOf(name: string, method: ApiMethod, { writingTools }: ApiSettings): object {
  if (method === 'GET' && !writingTools.includes(name)) return { readOnlyHint: true }
  return { readOnlyHint: false, destructiveHint: true }
}
