/**
 * Reads the catalog of published servers: a service with the API of the MCP Registry. Only the CLI contacts it, and it
 * sends no key. Anybody can publish there, so every text in a response is untrusted.
 */
import { z } from 'zod'
import { OperatingError } from '../../../model/operating-error.ts'
import { fetchOnce } from '../../../net/http-client/fetch-once.ts'
import { parseObject } from '../../../mcp/protocol/json-rpc.ts'
import type { Terminal } from '../../printers/terminal.ts'

const defaultUrl = 'https://registry.modelcontextprotocol.io'
const timeoutMs = 30_000
const responseBytesMax = 16 * 2 ** 20
const pageSize = 100
const pagesMax = 10

const optionalText = z.string().catch('')
const optionalList = z.array(z.unknown()).catch([])
const officialMeta = 'io.modelcontextprotocol.registry/official'
const lifecycle = z.object({ status: z.string().catch('active'), statusMessage: optionalText })

/** The API's `ServerResponse`. A catalog other than the official one may omit `_meta`. */
const publishedSchema = z
  .object({
    server: z.object({
      name: z.string(),
      version: z.string(),
      title: optionalText,
      description: optionalText,
      packages: optionalList,
      remotes: optionalList,
    }),
    _meta: z.object({ [officialMeta]: lifecycle.optional() }).nullish(),
  })
  .transform(({ server, _meta }) => ({ ...server, ...(_meta?.[officialMeta] ?? lifecycle.parse({})) }))

const pageSchema = z.object({
  // One publisher's mistake must not hide the other servers.
  servers: z.array(publishedSchema.nullable().catch(null)).nullable(),
  metadata: z.object({ nextCursor: z.string().nullish() }).nullish(),
})

/** One version of a server. */
export type Published = z.output<typeof publishedSchema>

export class Catalog {
  readonly origin: string
  readonly #serversUrl: string
  readonly #signal: AbortSignal

  constructor({ env, interrupted }: Pick<Terminal, 'env' | 'interrupted'>) {
    const url = URL.parse(env['QUORATE_CATALOG_URL']?.trim() || defaultUrl)
    if (url === null || !/^https?:$/.test(url.protocol) || `${url.username}${url.password}${url.search}` !== '')
      throw new OperatingError(
        'bad-request',
        'QUORATE_CATALOG_URL must be an http or https URL without a user or a query, such as https://catalog.example.org',
      )
    this.origin = url.origin
    this.#serversUrl = `${url.origin}${url.pathname.replace(/(?:\/v0(?:\.1)?(?:\/servers)?)?\/*$/, '')}/v0.1/servers`
    this.#signal = interrupted
  }

  /** The latest version of each server whose name contains the word. `isComplete` is false at the limit of pages. */
  async search(word: string): Promise<{ readonly servers: Published[]; readonly isComplete: boolean }> {
    const servers: Published[] = []
    const query = new URLSearchParams({ search: word, version: 'latest', limit: String(pageSize) })
    for (let pages = 0; pages < pagesMax; pages += 1) {
      const page = await this.#get(`${this.#serversUrl}?${query.toString()}`, pageSchema)
      if (page === null) throw this.#failure('has no list of servers; check QUORATE_CATALOG_URL')
      servers.push(...(page.servers ?? []).filter((each) => each !== null))
      if (!page.metadata?.nextCursor) return { servers, isComplete: true }
      query.set('cursor', page.metadata.nextCursor)
    }
    return { servers, isComplete: false }
  }

  /** Null if there is no such version. It may have been deleted. */
  async version(id: string, version: string): Promise<Published | null> {
    const url = this.urlOf(id, version)
    const found =
      (await this.#get(url, publishedSchema)) ?? (await this.#get(`${url}?include_deleted=true`, publishedSchema))
    if (found === null || (found.name === id && [found.version, 'latest'].includes(version))) return found
    throw this.#failure(`answered with another server or version than ${id}@${version}`)
  }

  urlOf(id: string, version: string): string {
    return `${this.#serversUrl}/${encodeURIComponent(id)}/versions/${encodeURIComponent(version)}`
  }

  /** Null for the status 404. */
  async #get<Body>(url: string, schema: z.ZodType<Body>): Promise<Body | null> {
    const request = { purpose: 'catalog', timeoutMs, bytesMax: responseBytesMax, signal: this.#signal }
    const response = await fetchOnce(url, request).catch((error: unknown) => {
      throw this.#signal.aborted ? new OperatingError('cancelled', 'interrupted; nothing was changed') : error
    })
    const { status } = response
    if (status === 404) return null
    if (status !== 200) throw this.#failure(`answered with HTTP status ${status}; ${adviceFor(status)}`)
    const parsed = schema.safeParse(parseObject(await response.text()))
    if (parsed.success) return parsed.data
    throw this.#failure('does not answer like the API of the MCP Registry; check QUORATE_CATALOG_URL')
  }

  #failure(clause: string): OperatingError {
    return new OperatingError('connection-failed', `the catalog at ${this.origin} ${clause}`)
  }
}

function adviceFor(status: number): string {
  if (status === 429 || status >= 500) return 'try again later'
  if (status === 401 || status === 403)
    return "Quorate sends no key to a catalog, so download the server's server.json, and add it with --file"
  if (status >= 300 && status < 400) return 'set QUORATE_CATALOG_URL to the address that it redirects to'
  return 'check what you typed, and QUORATE_CATALOG_URL'
}

/** Removes what could control a terminal, break a row, or hide or reorder characters. */
export function publishedText(text: string, lengthMax = 500): string {
  const plain = text
    .replaceAll(/\p{Cf}/gu, '')
    .replaceAll(/[\p{Cc}\s]+/gu, ' ')
    .trim()
  return plain.length > lengthMax ? `${plain.slice(0, lengthMax - 3).toWellFormed()}...` : plain
}
