/** Sends a join request to a peer listener: over TLS with the token's key, or in plaintext without one. */
import { request } from 'node:http'
import { parseAddress } from '../../model/addresses.ts'
import { joinBytesMax, joinPath } from '../../model/cluster/join.ts'
import { sharedLookup } from '../../std/os/shared-lookup.ts'
import type { LinkKey } from '../identity/link-keys.ts'
import { connectLink } from '../transport/link-tls.ts'

/** Longer than the member's own timeout for a join. */
const responseTimeoutMs = 20_000

export type HttpResponse = { readonly status: number; readonly body: Uint8Array }

export function postJoin(
  address: string,
  options: { readonly body: string; readonly signal: AbortSignal; readonly key: LinkKey | null },
): Promise<HttpResponse> {
  const { host, port } = parseAddress(address) ?? { host: address, port: 0 }
  const { body, signal, key } = options
  return new Promise((resolve, reject) => {
    const sent = request({
      host,
      port,
      path: joinPath,
      method: 'POST',
      ...(key === null
        ? { agent: false, lookup: sharedLookup }
        : { createConnection: () => connectLink(address, key) }),
      signal: AbortSignal.any([signal, AbortSignal.timeout(responseTimeoutMs)]),
      headers: { 'content-type': 'application/json', 'content-length': Buffer.byteLength(body) },
    })
    sent.on('error', reject)
    sent.once('response', (response) => {
      const parts: Buffer[] = []
      let length = 0
      response.on('data', (part: Buffer) => {
        length += part.length
        if (length <= joinBytesMax) return void parts.push(part)
        reject(new Error(`the response exceeds ${joinBytesMax} bytes`))
        return void sent.destroy()
      })
      response.on('error', reject)
      response.once('end', () =>
        resolve({ status: response.statusCode ?? 0, body: new Uint8Array(Buffer.concat(parts)) }),
      )
    })
    sent.end(body)
  })
}
