import path from 'node:path'
import { membershipFileName } from '../../config/check.ts'
import { clusterCertificateFile } from '../../config/cluster-certificate.ts'
import { downTimes } from '../../features/cluster/membership/changes/outages.ts'
import { outagesState } from '../../features/cluster/membership/state/outages.ts'
import { OutdatedSecret } from '../../features/cluster/secret-rotation/outdated-secret.ts'
import { secretRotate, secretStatus } from '../../features/cluster/secret-rotation/operations.ts'
import { SecretRotation } from '../../features/cluster/secret-rotation/rotation.ts'
import { usedSecretsState } from '../../features/cluster/secret-rotation/state.ts'
import { OperatingError } from '../../model/operating-error.ts'
import { ClusterSecret } from '../../net/identity/secret.ts'
import { keyringState } from '../../state/machine/keyring.ts'
import type { Parts } from '../parts.ts'

/** Wires rotation of the cluster secret: operations, events and the metric. */
export function startSecretRotation(
  parts: Parts<'authority' | 'consensus' | 'cluster' | 'isLeader' | 'events' | 'metrics' | 'operations' | 'peers'>,
): void {
  const { node, consensus, cluster, peers, isLeader, operations, events, metrics, stops, clock, random, log } = parts
  const { secrets, sealer } = consensus
  const outages = cluster.module(outagesState)
  const rotation = new SecretRotation({
    node,
    keyring: cluster.module(keyringState),
    used: cluster.module(usedSecretsState),
    removals: outages.tables.removals,
    sealer,
    secrets,
    rpc: peers.rpc,
    members: () => cluster.position?.configuration ?? { voters: [], votersOutgoing: [], learners: [] },
    isLeader,
    isReachable: (other) => other === node || peers.reachable(other),
    isLongDown: (other) =>
      cluster.position?.configuration.learners.includes(other) === true &&
      (downTimes(outages, clock.now()).get(other) ?? 0) >= parts.config.autopilot.deadVoterMs,
    async revokeTokens(timeoutMs) {
      const tokens = cluster.state.tokens().filter(({ isRevoked }) => !isRevoked)
      await Promise.all(tokens.map(({ id }) => cluster.propose({ kind: 'token-revoke', id }, timeoutMs)))
    },
    clock,
    random,
    log,
  })
  stops.add('secret-rotation', () => rotation.stop())
  consensus.onStatus(() => rotation.trigger())
  const certificateFile = clusterCertificateFile(parts.config.node.dataDir)
  operations.register(secretStatus, () => ({
    ...rotation.status(),
    canReplaceCa: parts.authority.stored !== undefined || parts.disk.files.existsSync(certificateFile),
  }))
  operations.register(secretRotate, async (input, { timeoutMs }) => {
    await rotation.begin(input, timeoutMs)
    return rotation.status()
  })
  secrets.onChange(() => {
    const event = secrets.ids.length > 1 ? 'secret-installed' : 'secret-rotated'
    log.info(event, { id: secrets.ids.at(-1) })
    events.publish(event, { node, id: secrets.ids.at(-1) })
    // The next start should not begin from a snapshot that only the old secret can unseal.
    consensus.snapshots.request()
  })
  reportOutdatedSecret(parts)
  metrics.gauge(
    'quorate_secret_rotation_pending_nodes',
    'Nodes that have not finished the latest rotation of the cluster secret.',
    () => rotation.status().nodes.filter(({ state }) => state !== 'current').length,
  )
}

function reportOutdatedSecret({
  config,
  consensus,
  peers,
  disk: { files },
  clock,
  stops,
}: Parts<'consensus' | 'peers'>): void {
  const { secret, secretFile } = config.cluster
  // A node that joined by token has no secret in its configuration.
  if (secret === null || (secretFile === null && files.existsSync(path.join(config.node.dataDir, membershipFileName))))
    return
  const configured = { secret, secretFile }
  const outdated = new OutdatedSecret({ configured, secrets: consensus.secrets, gossip: peers.gossip, files, clock })
  stops.add('outdated-secret', () => outdated.stop())
  void outdated.check()
}

/** The secret for a new join token. During a rotation, a token would hand out a secret that is about to be retired. */
export function tokenSecret({ consensus, cluster }: Parts<'consensus' | 'cluster'>): ClusterSecret {
  const secret = ClusterSecret.from(consensus.secrets.texts.secret)
  const rotation = cluster.module(keyringState).tables.rotation.get('latest')
  if (rotation?.completedAt !== null && rotation?.from !== secret.id) return secret
  throw new OperatingError(
    'conflict',
    'cannot create a join token while the cluster secret is being rotated; see: quorate secret status',
  )
}
