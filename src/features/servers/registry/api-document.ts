/** How a registered entry refers to its OpenAPI document, and which changes read that document again. */
import type { ConfiguredServer } from '../../../model/server/configured-server.ts'
import { isDocumentUrl, type OperationTable } from '../../../model/server/http-api.ts'
import type { ServerPolicy } from '../../../model/server/server-policy.ts'
import { isObject } from '../../../std/is-object.ts'

type Entry = Readonly<Record<string, unknown>>

export type RegistryDocuments = {
  /** Finds or compiles the entry's operations, and stores nothing. `earlier` is the digest that the server has had. */
  prepare(server: ConfiguredServer, earlier?: string | null): Promise<PreparedDocument>
  /** Warnings for a change of an API with `pinning`. */
  changedPins(before: ConfiguredServer, after: ConfiguredServer, document?: PreparedDocument): Promise<string[]>
  tableOf(digest: string): Promise<OperationTable>
  warningsOf(policy: ServerPolicy): Promise<readonly string[]>
}

export type PreparedDocument = {
  readonly digest: string
  readonly table: OperationTable
  readonly warnings: readonly string[]
  /** Call it once the change is authorized, and before it is committed. */
  readonly store: () => Promise<unknown>
}

function apiOf({ api }: Entry): Entry {
  return isObject(api) ? api : {}
}

export function withDigest(entry: Entry, digest: unknown): Entry {
  return { ...entry, api: { ...apiOf(entry), digest } }
}

/** A patch that names the document, or removes it, drops the stored operations. */
export function withDocumentReset(patch: Entry): Entry {
  const { openapi, digest } = apiOf(patch)
  return openapi !== undefined && digest === undefined ? withDigest(patch, null) : patch
}

/** A whole entry keeps the stored operations while it names the same document, so an equal entry changes nothing. */
export function withKeptDigest(entry: Entry, stored: Entry): Entry {
  const { openapi, digest } = apiOf(entry)
  const isKept = typeof openapi === 'string' && openapi === apiOf(stored)['openapi'] && digest === undefined
  return isKept ? withDigest(entry, apiOf(stored)['digest']) : entry
}

/** For an export. Another cluster lacks the stored operations, and can download the document. */
export function withoutDownloadedDigest(entry: Entry): Entry {
  const { digest: _, ...api } = apiOf(entry)
  return isDocumentUrl(String(api['openapi'])) ? { ...entry, api } : entry
}
