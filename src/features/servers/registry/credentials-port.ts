import type { ConfiguredServer } from '../../../model/configured-server.ts'
import type { RequestContext } from '../../../model/principal.ts'

/** What the registry needs from stored credentials. Both methods are called only for a definition that refers to some. */
export type RegistryCredentials = {
  /** Adds the values. `written` is the entry of a registered server. Throws if one is missing or meant for another server. */
  resolve(server: ConfiguredServer, written?: Entry): ConfiguredServer
  /** Throws unless the caller may send them to this definition. Returns a function that records the approval. */
  authorize(change: CredentialChange, request: RequestContext): Promise<() => Promise<void>>
  /** Calls the listener with the names of credentials that changed. */
  onChanged(listener: (names: ReadonlySet<string>) => void): void
}

/** `written` and `stored` are the entry after and before the change. */
export type CredentialChange = {
  readonly server: ConfiguredServer
  readonly written: Entry
  readonly stored?: Entry | undefined
}

type Entry = Readonly<Record<string, unknown>>
