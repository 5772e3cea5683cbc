/**
 * To check the body of a call to an HTTP API, a policy must know how the tool encodes its arguments, for example as
 * JSON or as a form. The API's OpenAPI document says that. This file loads it when a decision first depends on it.
 */
import { hasDocument, type OperationTable } from '../../../model/server/http-api.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import type { ServerPolicy } from '../../../model/server/server-policy.ts'
import type { Clock } from '../../../std/clock.ts'
import { within } from '../../../std/within.ts'
import type { Registry } from '../../servers/registry/registry.ts'
import { apiFactsOf, encodingsIn, type ApiFacts, type OperationEncoding } from './core/api-facts.ts'

export type ApiLookupPorts = {
  readonly entries: () => Registry['entries']
  /** Undefined until a replica has read the document of an entry in a node's file. */
  readonly digestOf: (policy: ServerPolicy) => string | undefined
  readonly tableOf: (digest: string) => Promise<OperationTable>
  readonly clock: Clock
}

const readMsMax = 10_000

export class ApiLookup {
  readonly #ports: ApiLookupPorts
  /** By digest, and then by tool. */
  readonly #encodings = new Map<string, ReadonlyMap<string, OperationEncoding>>()
  readonly #reading = new Map<string, Promise<void>>()

  constructor(ports: ApiLookupPorts) {
    this.#ports = ports
  }

  /** Undefined for an MCP server. `tool` has no prefix. */
  factsOf(server: string, tool: string): ApiFacts | undefined {
    const versions = this.#versionsOf(server).flatMap(({ api }) => api ?? [])
    const resolved = versions.length > 0 ? this.#ports.entries().get(server)?.resolve() : undefined
    if (resolved === undefined) return undefined
    const documents = this.#digestsOf(server).map((digest) => this.#encodings.get(digest ?? ''))
    const operations = documents.includes(undefined) ? null : documents.flatMap((each) => each?.get(tool) ?? [])
    return apiFactsOf(versions, 'server' in resolved ? resolved.server.link : undefined, operations)
  }

  /** Resolves to null once the server's documents are known, or else to an error for the call. */
  async readDocuments(
    server: string,
    cancelled: AbortSignal = new AbortController().signal,
  ): Promise<OperatingError | null> {
    const unavailable = (why: string): OperatingError =>
      new OperatingError(
        'server-unavailable',
        `policies need the OpenAPI document of server ${server}, but ${why}; the call did not run, so try again`,
        { retry: 'after' },
      )
    try {
      for (const digest of this.#digestsOf(server)) {
        if (digest === undefined) return unavailable('no replica has read it yet')
        if (this.#encodings.has(digest)) continue
        const read = await within(this.#read(digest), { clock: this.#ports.clock, ms: readMsMax, cancelled })
        if (read === 'late') return unavailable(`this node has not got it within ${readMsMax / 1000} s`)
      }
      return null
    } catch (error) {
      if (error instanceof OperatingError) return unavailable(`this node cannot read it (${error.message})`)
      throw error
    }
  }

  #read(digest: string): Promise<void> {
    const read = async (): Promise<void> => {
      const encodings = encodingsIn(await this.#ports.tableOf(digest))
      const used = new Set([...this.#ports.entries().keys()].flatMap((server) => this.#digestsOf(server)))
      for (const other of this.#encodings.keys()) if (!used.has(other)) this.#encodings.delete(other)
      this.#encodings.set(digest, encodings)
    }
    const reading = this.#reading.get(digest) ?? read().finally(() => this.#reading.delete(digest))
    this.#reading.set(digest, reading)
    return reading
  }

  /** During an update, a replica of either version may get a call. */
  #versionsOf(server: string): ServerPolicy[] {
    const entry = this.#ports.entries().get(server)
    return [entry, entry?.update?.previous, entry?.update?.next].flatMap((each) => each?.policy ?? [])
  }

  /**
   * The digests of the server's OpenAPI documents. One that no replica has read is left out, unless no version can
   * serve calls. Otherwise it would stop the calls of the version that runs.
   */
  #digestsOf(server: string): (string | undefined)[] {
    const versions = this.#versionsOf(server)
    const digests = versions.filter(({ api }) => hasDocument(api)).map(this.#ports.digestOf)
    const unread = digests.filter((digest) => digest === undefined)
    return unread.length === versions.length ? unread : [...new Set(digests.filter((digest) => digest !== undefined))]
  }
}
