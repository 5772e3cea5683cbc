/** Gets the bytes of an OpenAPI document: from a URL, a file of the node, or an upload. */
import { createReadStream } from 'node:fs'
import { redirectsMax } from '../../../mcp/upstream/http/http-redirect.ts'
import { documentBytesMax } from '../../../model/server/http-api.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { fetchOnce } from '../../../net/http-client/fetch-once.ts'
import { isUntrusted } from '../../../net/http-client/trust.ts'
import { sharedLookup } from '../../../std/os/shared-lookup.ts'
import { guardViolation, hostOf, type Guards } from '../registry/core/guards.ts'
import { guardedLookup } from '../registry/guarded-lookup.ts'

const tooLarge = `the document is larger than ${documentBytesMax} bytes`
const useFile = 'check the URL, or download the document and give it as a file'

export function badDocument(text: string): OperatingError {
  const message = `api.openapi: ${text}`
  return new OperatingError('bad-request', message, { details: { problems: [message] } })
}

/** Sends none of the server's credentials. `guards` apply to every redirect; a node's own file has none. */
export async function download(address: string, guards: Guards | null, authority: Authority): Promise<Uint8Array> {
  let url = new URL(address)
  for (let redirects = 0; ; redirects += 1) {
    const hosts = [hostOf('api.openapi', url.href)]
    const violation = guardViolation({ command: false, variables: [], hosts }, guards ?? noGuards)
    if (violation !== null) throw new OperatingError('denied', `this node refuses the download: ${violation}`)
    const response = await get(url, authority).catch((error: Error) => {
      throw badDocument(`${error.message}; ${useFile}`)
    })
    if (response.ok) return documentIn(Buffer.from(await response.arrayBuffer()), redirects > 0)
    const location = response.status < 400 && redirects < redirectsMax ? response.headers.get('location') : null
    const next = location !== null && URL.canParse(location, url.href) ? new URL(location, url) : null
    if (next === null || ![url.protocol, 'https:'].includes(next.protocol))
      throw badDocument(`its download, which sends no credential, got HTTP status ${response.status}; ${useFile}`)
    url = next
  }
}

/** Returns the certificates of the server's own CA, if it has one. */
type Authority = () => string | undefined

/** The document may be on a public host, so the server's CA is used only if the default ones do not know the host. */
async function get(url: URL, authority: Authority, ca?: string): Promise<Response> {
  let isUnknownIssuer = false
  try {
    return await fetchOnce(url, {
      purpose: 'download',
      headers: { accept: 'application/json, application/yaml, */*' },
      timeoutMs: 30_000,
      bytesMax: documentBytesMax,
      lookup: guardedLookup(sharedLookup),
      tls: { ca },
      explain({ name, code = '' }: NodeJS.ErrnoException) {
        isUnknownIssuer = isUntrusted(code)
        if (isUnknownIssuer) return `${code}; give its CA in tls.ca, or with --tls-ca`
        return name === 'ResponseExceededMaxSizeError' ? tooLarge : undefined
      },
    })
  } catch (error) {
    const own = isUnknownIssuer && ca === undefined ? authority() : undefined
    if (own === undefined) throw error
    return get(url, authority, own)
  }
}

function documentIn(body: Buffer, wasRedirected: boolean): Uint8Array {
  if (!/^\s*<[!?a-z]/i.test(body.toString('utf8', 0, 4096))) return body
  const what = `${wasRedirected ? 'was redirected to' : 'got'} a web page, such as a login or the API's documentation`
  throw badDocument(`its download, which sends no credential, ${what}; ${useFile}`)
}

const noGuards: Guards = { allowCommands: false, allowEnv: [], allowHosts: [] }

export async function readLocalFile(file: string): Promise<Uint8Array> {
  try {
    return await collect(createReadStream(file))
  } catch (error) {
    if (error instanceof OperatingError) throw error
    const { code } = error as NodeJS.ErrnoException
    throw badDocument(`cannot read ${file} (${code}); relative paths start at ${process.cwd()}`)
  }
}

export async function collect(parts: AsyncIterable<Uint8Array>): Promise<Uint8Array> {
  const collected: Uint8Array[] = []
  let bytes = 0
  for await (const part of parts) {
    bytes += part.length
    if (bytes > documentBytesMax) throw new OperatingError('too-large', `${tooLarge}; remove unused paths`)
    collected.push(part)
  }
  return Buffer.concat(collected)
}
