import { z } from 'zod'
import { isObject } from '../../std/is-object.ts'
import { parseAddress } from '../../model/addresses.ts'
import { secretBytesMin } from '../../model/cluster/handshake.ts'
import { certifiableHost } from '../../model/hosts.ts'
import { isNodeId } from '../../model/ids.ts'
import type { ClusterId, NodeId } from '../../model/ids.ts'
import { joinBytesMax } from '../../model/cluster/join.ts'
import type { JoinAnswer, JoinGrant, JoinRequest, SentJoinRequest } from '../../model/cluster/join.ts'
import { errorCodes } from '../../model/operating-error.ts'
import type { Malformed } from './frame.ts'
import { wireVersions } from './handshake-codec.ts'

/**
 * Encodes the join exchange as JSON, with bytes in base64url. The request is nested in the body as a string, because
 * the proof covers it as sent. Its versions, token and cluster fields never change, so that any two versions can report
 * a mismatch to each other. Unknown fields are ignored.
 */

const clusterId = z
  .string()
  .regex(/^[0-9a-f-]{1,64}$/)
  .transform((text) => text as ClusterId)
const nodeId = z.string().refine((text): text is NodeId => isNodeId(text))
const wallTime = z.int().nonnegative()
const bytes = (min: number, max: number): z.ZodType<Uint8Array, string> =>
  z
    .string()
    .max(Math.ceil((max * 4) / 3))
    .regex(/^[A-Za-z0-9_-]*$/)
    .transform((text) => new Uint8Array(Buffer.from(text, 'base64url')))
    .refine(({ length }) => length >= min && length <= max)

const body = z.object({ said: z.string().max(4096), proof: bytes(32, 32) })
const requestHead = z.object({
  versions: z.object({ min: z.int().nonnegative(), max: z.int().nonnegative() }).refine(({ min, max }) => min <= max),
  tokenId: z.string().regex(/^[0-9a-f]{16}$/),
  clusterId,
})
const host = z.string().refine((text) => certifiableHost(text) === text)
const ports = z.array(z.int().min(1).max(65_535)).max(2)
const enrol = z.object({
  publicKey: bytes(1, 256),
  host,
  address: host,
  ports,
  id: nodeId.nullable(),
  formerId: nodeId.nullable(),
})
const enrolment = z.object({
  node: nodeId,
  host,
  certificate: z.string(),
  settings: z.record(z.string(), z.unknown()),
  closedPorts: ports,
  seenFrom: host.optional(),
  possibleVoters: z.int(),
})
const requestRest = z.object({
  clusterName: z.string().refine(isNodeId).nullable(),
  node: nodeId,
  clock: wallTime,
  version: z.string().max(64),
  featureLevel: z.int().positive().optional(),
  key: bytes(32, 32),
  nonce: bytes(32, 32),
  machine: z.string().max(64).optional(),
  hasSecret: z.boolean().optional(),
  enrol: enrol.optional(),
})
const answer = z.discriminatedUnion('kind', [
  z.object({ kind: z.literal('welcome'), key: bytes(32, 32), sealed: bytes(1, 40_000), proof: bytes(32, 32) }),
  z.object({
    kind: z.literal('refuse'),
    // An unknown code from a newer node becomes `internal`, which invalidates the proof.
    code: z
      .string()
      .max(64)
      .transform((text) => errorCodes.find((code) => code === text) ?? 'internal'),
    message: z.string().max(1000),
    proof: bytes(0, 32),
  }),
])
const grant = z.object({
  clusterId,
  clusterName: z.string().refine(isNodeId),
  // Measured in bytes, as in the configuration, because a character may take several.
  secret: z.string().refine((secret) => Buffer.byteLength(secret) >= secretBytesMin),
  peers: z
    .array(
      z
        .string()
        .max(300)
        .refine((text) => (parseAddress(text)?.port ?? 0) !== 0),
    )
    .max(64),
  enrolment: enrolment.optional(),
})

/** The bytes that the proof covers. */
export function encodeJoinRequest(request: JoinRequest): Uint8Array {
  const { versions, tokenId, clusterName, node, clock, version } = request
  const key = text(request.key)
  const nonce = text(request.nonce)
  const said = { versions, tokenId, clusterId: request.clusterId, clusterName, node, clock, version, key, nonce }
  const asked = request.enrol && { ...request.enrol, publicKey: text(request.enrol.publicKey) }
  const { featureLevel, machine, hasSecret } = request
  return new Uint8Array(Buffer.from(JSON.stringify({ ...said, featureLevel, enrol: asked, machine, hasSecret })))
}

export function encodeJoinBody(sent: { readonly bytes: Uint8Array; readonly proof: Uint8Array }): string {
  return JSON.stringify({ said: Buffer.from(sent.bytes).toString(), proof: text(sent.proof) })
}

export function decodeJoinBody(received: Uint8Array): SentJoinRequest | Malformed {
  const outer = body.safeParse(json(received))
  if (!outer.success) return malformed('body', outer.error)
  const { said, proof } = outer.data
  const inner = json(Buffer.from(said))
  const head = requestHead.safeParse(inner)
  if (!head.success) return malformed('request', head.error)
  const sent = { ...head.data, bytes: new Uint8Array(Buffer.from(said)), proof }
  const { min, max } = sent.versions
  if (Math.max(min, wireVersions.min) > Math.min(max, wireVersions.max)) return { ...sent, request: null }
  const rest = requestRest.safeParse(inner)
  return rest.success ? { ...sent, request: { ...head.data, ...rest.data } } : malformed('request', rest.error)
}

export function encodeJoinAnswer(given: JoinAnswer): string {
  const proof = text(given.proof)
  if (given.kind === 'refuse') return JSON.stringify({ ...given, proof })
  return JSON.stringify({ kind: given.kind, key: text(given.key), sealed: text(given.sealed), proof })
}

export function decodeJoinAnswer(received: Uint8Array): JoinAnswer | Malformed {
  const parsed = answer.safeParse(json(received))
  return parsed.success ? parsed.data : malformed('answer', parsed.error)
}

export function encodeJoinGrant({ clusterName, secret, peers, ...granted }: JoinGrant): Uint8Array {
  const fields = { clusterId: granted.clusterId, clusterName, secret, peers, enrolment: granted.enrolment }
  return new Uint8Array(Buffer.from(JSON.stringify(fields)))
}

export function decodeJoinGrant(received: Uint8Array): JoinGrant | Malformed {
  const parsed = grant.safeParse(json(received))
  return parsed.success ? parsed.data : malformed('grant', parsed.error)
}

function text(of: Uint8Array): string {
  return Buffer.from(of).toString('base64url')
}

/** Undefined unless the bytes are a JSON object in valid UTF-8, within the size limit. */
function json(received: Uint8Array): unknown {
  if (received.length > joinBytesMax) return undefined
  try {
    const value: unknown = JSON.parse(utf8.decode(received))
    return isObject(value) ? value : undefined
  } catch {
    return undefined
  }
}

const utf8 = new TextDecoder('utf-8', { fatal: true })

/** Names only the field, because the value may be a secret. */
function malformed(what: string, { issues }: z.ZodError): Malformed {
  const field = issues[0]?.path.join('.') ?? ''
  return {
    malformed: field === '' ? `${what} is not a JSON object with the required fields` : `${what}: field ${field}`,
  }
}
