import { expect, it } from 'vitest'
import { releases } from '../../../../scripts/lib/released-build.ts'
import { readSnapshotFile } from '../../../../src/features/cluster/backup/snapshot-file.ts'
import { decodeCommand, encodeCommand } from '../../../../src/features/cluster-state/command.ts'
import { decodeSnapshot, encodeSnapshot } from '../../../../src/features/cluster-state/snapshot.ts'
import { ClusterState } from '../../../../src/features/cluster-state/state.ts'
import { releasedBackup, releasedLogs } from '../../../fixtures/releases/read.ts'

it('at level 1, commands, results, digests and snapshots are identical to those of the release', () => {
  const kinds = new Set<string>()
  for (const log of releasedLogs()) {
    const state = new ClusterState()
    while (state.appliedIndex < 4096) state.apply({ index: state.appliedIndex + 1, time: 0, command: null })
    for (const step of log) {
      const command = decodeCommand(Buffer.from(step.command, 'hex'))
      if ('malformed' in command) throw new Error(command.malformed)
      kinds.add(command.command.kind)
      expect(Buffer.from(encodeCommand(command)).toString('hex')).toBe(step.command)
      expect(state.apply({ ...step, command })).toEqual(step.result)
      expect(state.digest()).toBe(step.digest)
      if (step.snapshot === null) continue
      expect(Buffer.concat([...encodeSnapshot(state.capture())]).toString('hex')).toBe(step.snapshot)
      const image = decodeSnapshot(Buffer.from(step.snapshot, 'hex'))
      if ('malformed' in image) throw new Error(image.malformed)
      state.restore(image)
    }
  }
  expect([...kinds]).toHaveLength(19)
})

it.each(releases)('writes the snapshot format of $version at its level', async ({ commit, featureLevel }) => {
  const { image } = await readSnapshotFile(releasedBackup(commit))
  const formatOffset = 6
  expect(image.featureLevel).toBe(featureLevel)
  expect(Buffer.concat([...encodeSnapshot(image)])[formatOffset]).toBe(featureLevel + 4)
})

it('reads a backup of the release', async () => {
  const { image } = await readSnapshotFile(releasedBackup('04d2e67'))
  const { kv, members, replicas, tokens, sessions } = image
  expect([kv, members, replicas, tokens, sessions].map(({ length }) => length)).toEqual([129, 1, 1, 1, 1])
  expect(image.featureLevel).toBe(1)
})
