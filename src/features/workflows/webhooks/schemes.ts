/** The ways in which a sender proves that it has the secret. They read the body only as bytes. */
import { createHash, createHmac, hash, timingSafeEqual } from 'node:crypto'
import { setImmediate as afterIo } from 'node:timers/promises'
import type { RawRequest } from '../../../operations/raw-request.ts'
import type { WebhookScheme } from '../state/records.ts'

/** `identity` is equal in all repeats of a delivery, or null if they cannot be known. `id` is for people. */
export type Proof = { readonly identity: string | null; readonly id: string | undefined }

/** A refusal never quotes the request, because anybody can send one. */
type Verifier = (request: RawRequest, secret: string, now: number) => Promise<Proof | { readonly refusal: string }>

const standardPrefix = 'whsec_'
const toleranceSeconds = 300
const signaturesMax = 16
const sliceBytes = 256 * 1024
const wrongSignature = {
  refusal: 'the signature does not match; the sender has another secret, or a proxy changed the body',
}
const missing = (header: string): { refusal: string } => ({ refusal: `the header ${header} is missing` })

export const verifiers: Readonly<Record<WebhookScheme, Verifier>> = {
  async github({ headers, body }, secret) {
    const given = headers['x-hub-signature-256']
    if (!given) return missing('X-Hub-Signature-256')
    const signature = await digestOf(createHmac('sha256', secret), body)
    if (!isEqual(given, `sha256=${signature.toString('hex')}`)) return wrongSignature
    // GitHub signs no header, so whoever replays a delivery could give it a new id.
    const identity = (await digestOf(createHash('sha256'), body)).toString('hex')
    return { identity, id: headers['x-github-delivery'] }
  },

  async standard({ headers, body }, secret, now) {
    const { 'webhook-id': id, 'webhook-timestamp': seconds, 'webhook-signature': given } = headers
    if (!id) return missing('webhook-id')
    if (!given) return missing('webhook-signature')
    if (!/^\d+$/.test(seconds ?? '')) return { refusal: 'the header webhook-timestamp must hold Unix seconds' }
    // The secret may have been set while the webhook had another scheme.
    const problem = problemOfSecret('standard', secret)
    if (problem !== null) return { refusal: problem }
    const mac = createHmac('sha256', Buffer.from(withoutPrefix(secret), 'base64')).update(`${id}.${seconds}.`, 'latin1')
    const expected = `v1,${(await digestOf(mac, body)).toString('base64')}`
    if (!given.split(' ', signaturesMax).some((each) => isEqual(each, expected))) return wrongSignature
    if (Math.abs(now / 1000 - Number(seconds)) > toleranceSeconds)
      return { refusal: `the timestamp is more than ${toleranceSeconds} s off; this is a replay, or a clock is wrong` }
    return { identity: id, id }
  },

  async token({ headers }, secret) {
    const given = /^Bearer +(\S+)$/i.exec(headers['authorization'] ?? '')?.[1]
    if (given === undefined) return missing('Authorization: Bearer')
    if (!isEqual(given, secret)) return { refusal: "the bearer token is not the webhook's secret" }
    const id = headers['idempotency-key']
    return { identity: id ?? null, id }
  },
}

/** It suits every scheme. */
export const secretFrom = (random: Buffer): string => standardPrefix + random.toString('base64')

/** Why a secret is of no use for a scheme, or null. */
export function problemOfSecret(scheme: WebhookScheme, secret: string): string | null {
  if (secret.length < 16 || secret.length > 1024) return 'the secret must have 16 to 1024 characters'
  if (scheme === 'token' && !/^[!-~]+$/.test(secret)) return 'a bearer token must be printable ASCII without spaces'
  if (scheme === 'standard' && !/^[A-Za-z\d+/]{22,}={0,2}$/.test(withoutPrefix(secret)))
    return `a secret of Standard Webhooks must be "${standardPrefix}" and at least 16 bytes in base64`
  return null
}

function withoutPrefix(secret: string): string {
  return secret.startsWith(standardPrefix) ? secret.slice(standardPrefix.length) : secret
}

/** Other requests are served between the slices of a large body. */
async function digestOf(hasher: { update(bytes: Buffer): unknown; digest(): Buffer }, body: Buffer): Promise<Buffer> {
  for (let at = 0; at < body.length; at += sliceBytes) {
    if (at > 0) await afterIo()
    hasher.update(body.subarray(at, at + sliceBytes))
  }
  return hasher.digest()
}

function isEqual(given: string, expected: string): boolean {
  return timingSafeEqual(hash('sha256', given, 'buffer'), hash('sha256', expected, 'buffer'))
}
