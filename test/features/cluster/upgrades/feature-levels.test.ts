import { pack } from 'msgpackr'
import { expect, it } from 'vitest'
import { encodeConfiguration, makeConfiguration } from '../../../../src/cluster/raft/configuration.ts'
import { Cluster } from '../../../../src/features/cluster-state/cluster.ts'
import { FeatureLevels } from '../../../../src/features/cluster/upgrades/feature-levels.ts'
import { installKeys } from '../../../../src/features/cluster/upgrades/install-keys.ts'
import {
  lowestFeatureLevel,
  refuseOutdated,
  supportedFeatureLevel,
} from '../../../../src/model/cluster/feature-level.ts'
import type { ClusterId, NodeId, ProposalId } from '../../../../src/model/ids.ts'
import { keyringState } from '../../../../src/state/machine/keyring.ts'
import { realClock } from '../../../../src/std/clock.ts'
import { silentLog } from '../../../../src/std/log/log.ts'

const [n1, n2, n3] = ['n1', 'n2', 'n3'] as [NodeId, NodeId, NodeId]

/** Node n1 of a cluster with the voters n1 and n2 and the learner n3. Proposals commit at once. */
function makeNode() {
  const failures: Error[] = []
  let proposals = 0
  const commit = (data: Uint8Array, id = '', kind: 'command' | 'configuration' = 'command') =>
    cluster.committed([{ index: cluster.state.appliedIndex + 1, term: 1, time: 1, id: id as ProposalId, kind, data }])
  const cluster: Cluster = new Cluster({
    reachLevel: (...required) => levels.require(...required),
    submit: (id, content) => content.kind === 'command' && queueMicrotask(() => commit(content.data, id)),
    requestReadIndex: (id) => queueMicrotask(() => cluster.readable(id, cluster.state.appliedIndex)),
    applied() {},
    nextId: () => `p${(proposals += 1)}` as ProposalId,
    failed: (error) => failures.push(error),
    clock: realClock,
    log: silentLog,
  })
  const levels = new FeatureLevels({ self: n1, heldAt: null, cluster, log: silentLog })
  commit(
    encodeConfiguration({ ...makeConfiguration('c1' as ClusterId, [n1, n2]), learners: [n3] }),
    '',
    'configuration',
  )
  for (const peer of [n2, n3]) levels.peerConnected(peer, { featureLevel: lowestFeatureLevel })
  const keyring = cluster.module(keyringState)
  const write = () => keyring.requireLevel(supportedFeatureLevel, 'write')
  const raiseTo = (level: number) => commit(pack([2, null, 21, 'feature-level', 'raise', String(level)]))
  return { cluster, levels, keyring, write, commit, raiseTo, failures }
}

it('reaches the lowest level without the unreachable members, and names them for the next one', async () => {
  const { levels, keyring, write } = makeNode()
  levels.peerDisconnected(n3)
  await keyring.propose('create', { secretId: 'a', wrapped: 'b' })
  expect([levels.current, keyring.tables.wrapped.size]).toEqual([lowestFeatureLevel, 1])
  await levels.reconcile(5000)
  const refusal = { code: 'upgrade-required', details: { nodes: [n2, n3] } }
  await expect(write()).rejects.toMatchObject(refusal)
  await expect(write()).rejects.toThrow('upgrade n2; start or remove n3')
  await expect(levels.finalize(5000)).rejects.toMatchObject(refusal)
  expect(levels.current).toBe(lowestFeatureLevel)
})

it('raises the level for the first write that needs it', async () => {
  const { levels, write } = makeNode()
  for (const peer of [n2, n3]) levels.peerConnected(peer, { featureLevel: supportedFeatureLevel })
  await write()
  expect(levels.current).toBe(supportedFeatureLevel)
})

it('stays held by one node until it is finalized, then tells the watchers of modules', async () => {
  const { levels, keyring, write, raiseTo } = makeNode()
  raiseTo(lowestFeatureLevel)
  const seen: number[] = []
  keyring.watch(() => seen.push(keyring.featureLevel))
  levels.peerConnected(n2, { featureLevel: supportedFeatureLevel })
  levels.peerConnected(n3, { featureLevel: supportedFeatureLevel, featureLevelMax: lowestFeatureLevel })
  await levels.reconcile(5000)
  await expect(write()).rejects.toThrow('cluster.featureLevelMax on n3')
  await levels.finalize(5000)
  expect(seen).toEqual([supportedFeatureLevel])
})

it.each([1, lowestFeatureLevel])('refuses a peer below the lowest level while the stored level is %i', (stored) => {
  expect(refuseOutdated({ node: n2, featureLevel: lowestFeatureLevel - 1 }, stored)?.code).toBe('incompatible-version')
  expect(refuseOutdated({ node: n2, featureLevel: lowestFeatureLevel }, stored)).toBeNull()
})

it('stays held by the key of "install" for a member, and names that key at any level', async () => {
  const { levels, write, commit } = makeNode()
  const put = (node: string) => commit(pack([2, null, 1, installKeys.hold(node), '1', null]))
  for (const peer of [n2, n3]) levels.peerConnected(peer, { featureLevel: supportedFeatureLevel })
  for (const node of [n2, 'removed']) put(node)
  await levels.reconcile(5000)
  await expect(write()).rejects.toThrow(`level ${lowestFeatureLevel}: wait for "quorate install" on n2, or`)
  commit(pack([2, null, 2, installKeys.hold(n2), null]))
  await levels.reconcile(5000)
  expect([levels.current, levels.warnings()]).toEqual([supportedFeatureLevel, []])
  put(n3)
  expect(levels.warnings()).toEqual([expect.stringContaining('on n3, and its key quorate/install/hold/n3')])
})

it.each([
  ['tag', [2, null, 99]],
  ['format', [3, null, 1]],
  ['module', [2, null, 21, 'future', 'put', '1']],
  ['module command', [2, null, 21, 'keyring', 'constructor', '1']],
])('skips an unknown %s at level 1, as the release does, and halts on it at level 2', async (_, fields) => {
  const { cluster, levels, commit, raiseTo, failures } = makeNode()
  commit(pack(fields))
  raiseTo(2)
  expect([levels.current, failures]).toEqual([2, []])
  commit(pack(fields))
  commit(pack([2, null, 1, 'key', '1', null]))
  expect(cluster.state.appliedIndex).toBe(3)
  expect(failures).toHaveLength(1)
  expect(() => cluster.known).toThrow(/log entry 4.*upgrade this node/)
})

it('skips a known command with invalid fields, and halts on a level that it does not support', async () => {
  const { levels, commit, failures } = makeNode()
  await levels.reconcile(5000)
  commit(pack([2, null, 1, '', '1', null]))
  expect(failures).toEqual([])
  commit(pack([2, null, 21, 'feature-level', 'raise', String(supportedFeatureLevel + 1)]))
  expect(failures[0]?.message).toContain(`does not support feature level ${supportedFeatureLevel + 1}`)
})
