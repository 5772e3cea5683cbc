import { randomBytes } from 'node:crypto'
import type { ClusterId } from '../../model/ids.ts'
import { isJoinTokenId } from '../../model/cluster/join-token-limits.ts'
import { OperatingError } from '../../model/operating-error.ts'
import { JoinKey } from './join-key.ts'
import type { ClusterSecret } from './secret.ts'

/**
 * Creates a join token, `qj1.CLUSTER.ID.KEY`, which is secret and shown only once. The key is derived from the cluster
 * secret, so every member can verify it and none has to store it. The replicated state decides whether the token is
 * still valid.
 */
export function makeJoinToken(
  secret: ClusterSecret,
  clusterId: ClusterId,
  idBytes: Buffer = randomBytes(8),
): { readonly id: string; readonly text: string } {
  const id = idBytes.toString('hex')
  const key = Buffer.from(keyBytesOf(secret, { clusterId, id })).toString('base64url')
  return { id, text: `${format}.${clusterId}.${id}.${key}` }
}

/** Derives a token's key from the cluster secret. */
export function joinKeyOf(secret: ClusterSecret, token: NamedToken): JoinKey {
  return new JoinKey(keyBytesOf(secret, token))
}

/** Ignores surrounding whitespace. Throws `bad-config` with a message that never includes the token. */
export function parseJoinToken(text: string): NamedToken & { readonly key: JoinKey } {
  const trimmed = text.trim()
  if (trimmed === '') throw invalidToken('is empty')
  const [formatFound = '', clusterId = '', id = '', key = '', ...more] = trimmed.split('.')
  if (!/^qj\d{1,4}$/.test(formatFound)) throw invalidToken(`is invalid: expected the prefix "${format}."`)
  if (/\s/.test(trimmed)) throw invalidToken('contains line breaks or extra text')
  if (formatFound !== format) {
    throw invalidToken(
      `has format ${formatFound}, but this release only reads ${format}: start the node with the cluster's release`,
    )
  }
  const isPrefixValid = clusterIdPattern.test(clusterId) && isJoinTokenId(id) && more.length === 0
  const bytes = Buffer.from(key, 'base64url')
  // Require canonical base64url, so that a modified token never passes as the original.
  if (!isPrefixValid || bytes.length !== keyBytes || bytes.toString('base64url') !== key) {
    const length = textLength - trimmed.length
    throw invalidToken(
      length > 0 ? `is truncated: ${length} of its characters are missing` : 'is corrupted: copy it again',
    )
  }
  return { clusterId: clusterId as ClusterId, id, key: new JoinKey(bytes) }
}

type NamedToken = { readonly clusterId: ClusterId; readonly id: string }

const format = 'qj1'
const label = 'quorate join token 1'
const keyBytes = 32
const clusterIdPattern = /^[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}$/
/** Four parts and three dots. */
const textLength = format.length + 36 + 16 + 43 + 3

function keyBytesOf(secret: ClusterSecret, { clusterId, id }: NamedToken): Uint8Array {
  return secret.prove(label, [Buffer.from(clusterId), Buffer.from(id)])
}

function invalidToken(what: string): OperatingError {
  return new OperatingError(
    'bad-config',
    `the join token ${what}; create one with \`quorate token create\` on a cluster member`,
  )
}
