/**
 * The OpenAPI documents of a cluster. A document is read and compiled once, on a thread of its own, and its table of
 * operations is stored as a blob. Replicas load only that table, so no start depends on the document's host, and every
 * node offers the same tools.
 *
 * A registered entry names its table in `api.digest`. Versions, rollbacks and the trust rule therefore cover the
 * document like any other key. For an entry in a node's file, the state records the table instead (state.ts).
 */
import { existsSync } from 'node:fs'
import { hashOf } from '../../../blobs/keys.ts'
import type { BlobStore } from '../../../blobs/store.ts'
import { inDocumentThread } from '../../../config/document/thread.ts'
import type { ConfiguredServer } from '../../../model/server/configured-server.ts'
import { referencesIn } from '../../../model/server/credential-references.ts'
import { isDocumentUrl, type ApiDocument, type OperationTable } from '../../../model/server/http-api.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { toPolicy, type ServerPolicy } from '../../../model/server/server-policy.ts'
import type { ModuleHandle } from '../../../state/module-handle.ts'
import type { Sealer } from '../../../state/sealer.ts'
import { readPemFile } from '../../../std/os/pem-files.ts'
import type { PreparedDocument } from '../registry/api-document.ts'
import { guardsOf } from '../registry/registration.ts'
import type { Registry } from '../registry/registry.ts'
import type { Compiled } from './openapi/compile.ts'
import { impliesCommas, withRepeatedListsOf } from './form-lists.ts'
import { changedPins, escapedMethods, review, skippedOperations } from './review.ts'
import { badDocument, collect, download, readLocalFile } from './sources.ts'
import { blobKeyOf, digestOf, sourceKeyOf, tablesGroup, tablesMax, type apisState } from './state.ts'

export type DocumentPorts = {
  readonly state: ModuleHandle<typeof apisState>
  readonly registry: Registry
  readonly blobs: Pick<BlobStore, 'write' | 'replicate' | 'read'>
  readonly sealer: Pick<Sealer, 'prepare' | 'sign'>
  /** The server with the values of its named credentials in `secrets`. Throws OperatingError. */
  readonly withSecrets: (server: ConfiguredServer) => ConfiguredServer
}

/** `text` is set for a table that has just been compiled. */
type Found = { readonly digest: string; readonly bytes: number; readonly table: OperationTable; readonly text?: string }

const readingMax = 4
const compileMemoryMb = 1024
/** How long a table stays without an entry, such as between its upload and the request that uses it. */
const unusedMs = 3_600_000

export class ApiDocuments {
  readonly #ports: DocumentPorts
  /** By digest. The replicas that serve a table keep it in memory. */
  readonly #loaded = new Map<string, WeakRef<OperationTable>>()
  /** One change reads its document several times: for a plan, for its consequences, and to commit. */
  #latest: { readonly hash: string; readonly compiled: Compiled } | undefined
  #reading = 0

  constructor(ports: DocumentPorts) {
    this.#ports = ports
  }

  async upload(parts: AsyncIterable<Uint8Array>): Promise<{ digest: string; operations: number }> {
    const found = await this.#compile(() => collect(parts))
    return { digest: await this.#store(found), operations: found.table.operations.length }
  }

  /** For an entry from the API, whose author must not read the node's files. */
  async prepare(server: ConfiguredServer, earlier?: string | null): Promise<PreparedDocument> {
    const digest = server.api?.digest ?? null
    const address = server.api?.openapi ?? ''
    if (digest === null && !isDocumentUrl(address))
      throw badDocument('expected a URL; to send a file, use --openapi FILE, or POST /v1/api-documents')
    const guards = guardsOf(this.#ports.registry.config)
    const read = (): Promise<Uint8Array> => download(address, guards, () => this.#authorityOf(server))
    const found = await this.#succeeding(earlier, await (digest === null ? this.#compile(read) : this.#load(digest)))
    const { table } = found
    return { digest: found.digest, table, warnings: review(server, table), store: () => this.#store(found) }
  }

  async changedPins(
    before: ConfiguredServer,
    server: ConfiguredServer,
    document?: PreparedDocument,
  ): Promise<string[]> {
    const table = await this.#earlierTable(before.api?.digest)
    return changedPins({ server: before, table }, { server, table: document?.table ?? null })
  }

  /** For a replica that starts. `restartedAt` is the log index of the latest requested restart. */
  async open(server: ConfiguredServer, restartedAt: number): Promise<ApiDocument> {
    const { sealer } = this.#ports
    const { table } = await this.#load(server.api?.digest ?? (await this.#digestForFile(server, restartedAt)))
    review(server, table)
    await sealer.prepare()
    return { table, sign: (text) => sealer.sign(text, `next-page/${server.name}`) }
  }

  async tableOf(digest: string): Promise<OperationTable> {
    return (await this.#load(digest)).table
  }

  async warningsOf(policy: ServerPolicy): Promise<string[]> {
    const { state, registry } = this.#ports
    const digest = digestOf(policy, state.tables.sources)
    if (digest === undefined) return []
    try {
      const { table } = await this.#load(digest)
      const own = registry.own(policy.name)?.server
      return own?.api ? review(own, table) : [...skippedOperations(policy, table), ...escapedMethods(policy, table)]
    } catch (error) {
      if (error instanceof OperatingError) return [error.message]
      throw error
    }
  }

  /** Deletes the records that no entry, earlier version or removed server needs. */
  async discardUnused(): Promise<void> {
    const { state, registry } = this.#ports
    const { registered, versions, removed, declared } = registry.state.tables
    const past = [...versions.values(), ...removed.values().flatMap((each) => each.versions)]
    const policies = [
      ...registered.values(),
      ...removed.values().map((each) => each.registered),
      ...past.map((each) => each.registration),
      ...declared.values().flatMap((variants) => variants.map((each) => each.declaration)),
    ].map(({ policy }) => policy)
    const before = state.logTime - unusedMs
    const unused = (name: 'blobs' | 'sources', used: ReadonlySet<string>): string[] =>
      state.tables[name].keys().filter((key) => !used.has(key) && (state.tables[name].get(key)?.at ?? 0) < before)
    const holders = [...policies.map(({ api }) => api), ...state.tables.sources.values()]
    const blobs = unused('blobs', new Set(holders.map((each) => blobKeyOf(each?.digest ?? ''))))
    const sources = unused('sources', new Set(policies.map(sourceKeyOf)))
    if (blobs.length + sources.length > 0) await state.propose('discard', { blobs, sources, before })
  }

  /**
   * The digest for a server from a node's file. The document is read only if no digest has been recorded since
   * `restartedAt`.
   */
  async #digestForFile(server: ConfiguredServer, restartedAt: number): Promise<string> {
    const { state } = this.#ports
    const key = sourceKeyOf(toPolicy(server))
    const recorded = (): string | undefined => {
      const record = state.tables.sources.get(key)
      return record !== undefined && record.restartedAt >= restartedAt ? record.digest : undefined
    }
    if (recorded() === undefined) await state.barrier()
    const address = server.api?.openapi ?? ''
    const read = (): Promise<Uint8Array> =>
      isDocumentUrl(address) ? download(address, null, () => this.#authorityOf(server)) : readLocalFile(address)
    const earlier = state.tables.sources.get(key)?.digest
    return recorded() ?? this.#store(await this.#succeeding(earlier, await this.#compile(read)), { key, restartedAt })
  }

  /** The certificates of the entry's `tls.ca` or `tls.caFile`. */
  #authorityOf(server: ConfiguredServer): string | undefined {
    const { ca, caFile } = (server.link.kind === 'http' && server.link.tls) || {}
    if (caFile) return readPemFile(caFile)
    const [reference] = referencesIn(ca ?? '')
    if (reference === undefined) return ca ?? undefined
    return reference.kind === 'credential' ? this.#ports.withSecrets(server).secrets?.[reference.name] : undefined
  }

  /**
   * Adapts a new table so that forms keep sending lists as they did with the table `earlier`. form-lists.ts says why.
   */
  async #succeeding(earlier: string | null | undefined, found: Found): Promise<Found> {
    const before = earlier !== found.digest && impliesCommas(found.table) ? await this.#earlierTable(earlier) : null
    if (before === null) return found
    const table = withRepeatedListsOf(before, found.table)
    const text = JSON.stringify(table)
    return { digest: hashOf(text), bytes: Buffer.byteLength(text), table, text }
  }

  /** A table that is lost must not prevent its replacement. */
  async #earlierTable(digest: string | null | undefined): Promise<OperationTable | null> {
    try {
      return digest ? (await this.#load(digest)).table : null
    } catch (error) {
      if (error instanceof OperatingError) return null
      throw error
    }
  }

  async #compile(read: () => Promise<Uint8Array>): Promise<Found> {
    if (this.#reading >= readingMax)
      throw new OperatingError('overloaded', `this node is reading ${readingMax} OpenAPI documents; try again`, {
        retry: 'after',
      })
    this.#reading += 1
    try {
      const document = await read()
      const hash = hashOf(document)
      const compiled = this.#latest?.hash === hash ? this.#latest.compiled : await compileOffThread(document)
      this.#latest = { hash, compiled }
      if ('problem' in compiled) throw badDocument(`the document ${compiled.problem}`)
      const { text } = compiled
      return { digest: hashOf(text), bytes: Buffer.byteLength(text), table: JSON.parse(text) as OperationTable, text }
    } finally {
      this.#reading -= 1
    }
  }

  async #load(digest: string): Promise<Found> {
    const { state, blobs } = this.#ports
    const key = blobKeyOf(digest)
    if (!state.tables.blobs.has(key)) await state.barrier()
    const bytes = state.tables.blobs.get(key)?.bytes
    if (bytes === undefined)
      throw badDocument(`this cluster has no document ${digest.slice(0, 12)}; give it again, without api.digest`)
    const table =
      this.#loaded.get(digest)?.deref() ?? (JSON.parse((await blobs.read({ key, bytes })).toString()) as OperationTable)
    for (const [other, reference] of this.#loaded) if (reference.deref() === undefined) this.#loaded.delete(other)
    this.#loaded.set(digest, new WeakRef(table))
    return { digest, bytes, table }
  }

  /** Storing a table again keeps it from being discarded before its entry is committed. */
  async #store(found: Found, source: { key: string; restartedAt: number } | null = null): Promise<string> {
    const { state, blobs } = this.#ports
    const { digest, bytes, table, text } = found
    if (text !== undefined) await blobs.replicate(await blobs.write(`${tablesGroup}/`, text))
    const reads = table.operations.filter(({ method }) => method === 'GET').map(({ name }) => name)
    const stored = await state.propose('store', { digest, bytes, reads, source })
    if (stored !== null) return stored
    const message = `the cluster is limited to ${tablesMax} OpenAPI documents; unused ones are deleted after an hour`
    throw new OperatingError('conflict', message)
  }
}

async function compileOffThread(document: Uint8Array): Promise<Compiled> {
  const file = new URL('../documents/openapi.js', import.meta.url)
  // The file exists only in the build, because a worker cannot load TypeScript.
  if (existsSync(file)) return inDocumentThread<Compiled>(file, document, compileMemoryMb)
  return (await import('./openapi/compile.ts')).compileDocument(document)
}
