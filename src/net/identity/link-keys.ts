/**
 * The pre-shared keys of TLS between nodes. A member's key is derived from the cluster secret, and a joiner's from its
 * token.
 *
 * The identity selects the key and travels unencrypted. Its node id labels the connection for packet captures and
 * proxies; nodes trust only the id in the handshake that follows.
 */
import type { ClusterId } from '../../model/ids.ts'
import type { JoinKey } from './join-key.ts'
import { joinKeyOf } from './join-token.ts'
import type { ClusterSecret } from './secret.ts'

export type LinkKey = { readonly identity: string; readonly psk: Buffer }

/** What a connection has proven: nothing yet, a join token, or a cluster secret. */
export type Credential = 'plaintext' | 'join-token' | ClusterSecret

export function memberKey(secret: ClusterSecret, node: string): LinkKey {
  return { identity: `quorate1 ${node} member ${secret.id}`, psk: pskOf(secret) }
}

export function joinerKey(token: { clusterId: ClusterId; id: string; key: JoinKey }, node: string): LinkKey {
  return { identity: `quorate1 ${node} token ${token.id} ${token.clusterId}`, psk: pskOf(token.key) }
}

/** The key that a client must prove for this identity, or null if there is none. */
export function findKey(
  identity: string,
  secrets: readonly [ClusterSecret, ...ClusterSecret[]],
): { readonly psk: Buffer; readonly credential: Credential } | null {
  const [format, , kind, id = '', clusterId = ''] = identity.split(' ')
  if (format !== 'quorate1') return null
  if (kind === 'token')
    return { psk: pskOf(joinKeyOf(secrets[0], { id, clusterId: clusterId as ClusterId })), credential: 'join-token' }
  const secret = secrets.find((each) => kind === 'member' && each.id === id)
  return secret === undefined ? null : { psk: pskOf(secret), credential: secret }
}

function pskOf(key: ClusterSecret | JoinKey): Buffer {
  return Buffer.from(key.prove('quorate tls 1, psk', []))
}
