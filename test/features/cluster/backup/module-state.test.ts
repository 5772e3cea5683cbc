import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { readdirSync } from 'node:fs'
import { expect, it, onTestFinished } from 'vitest'
import { lowestFeatureLevel } from '../../../../src/model/cluster/feature-level.ts'
import { makeConfiguration } from '../../../../src/cluster/raft/configuration.ts'
import { checkedFrom, encodeBeginning, setChecksum } from '../../../../src/cluster/storage/snapshot-record.ts'
import { restoredImage } from '../../../../src/features/cluster/backup/core/restored-image.ts'
import { Survivor } from '../../../../src/features/cluster/backup/lost-quorum.ts'
import { readSnapshotFile } from '../../../../src/features/cluster/backup/snapshot-file.ts'
import { encodeSnapshot } from '../../../../src/features/cluster-state/snapshot.ts'
import type { StateImage } from '../../../../src/features/cluster-state/snapshot.ts'
import type { NodeId } from '../../../../src/model/ids.ts'
import { defineModule, table } from '../../../../src/state/machine/module.ts'
import { crc32 } from '../../../../src/std/hash.ts'
import { runAgainst } from '../../../cli/fake-node.ts'
import { savedCluster } from '../../../fixtures/saved-snapshot.ts'
import { memoryState } from '../../../doubles/memory-state.ts'

const jobs = defineModule({
  name: 'jobs',
  level: 2,
  tables: { status: table<string>() },
  commands: { start: ({ tables }, id: string) => tables.status.set(id, 'running') },
  onRestore({ tables }) {
    for (const id of tables.status.keys()) tables.status.set(id, 'paused')
  },
})

async function saveBackup(image: StateImage) {
  const dir = await mkdtemp(path.join(tmpdir(), 'quorate-backup-'))
  onTestFinished(() => rm(dir, { recursive: true }))
  const data = Buffer.concat([...encodeSnapshot(image)])
  const configuration = makeConfiguration(savedCluster, ['n1' as NodeId])
  const head = encodeBeginning({ index: image.appliedIndex, term: 1, time: image.time, configuration }, data.length)
  setChecksum(head, crc32(data, crc32(head.subarray(checkedFrom))))
  await writeFile(path.join(dir, 'backup'), Buffer.concat([head, data]))
  return (...names: string[]) => path.join(dir, ...names)
}

it('applies the restore policy of a module, and refuses a backup with an unknown table', async () => {
  const state = memoryState(jobs)
  state.apply('start', 'a')
  expect(restoredImage(state.capture(), 100, [jobs]).rows).toContainEqual({
    table: 'jobs.status',
    key: 'a',
    value: 'paused',
  })
  const at = await saveBackup(state.capture())
  await expect(readSnapshotFile(at('backup'))).rejects.toThrow('unknown table "jobs.status"; upgrade')
})

it('keeps the data key through restore and recover, and refuses another secret unless secrets are discarded', async () => {
  const state = memoryState(jobs)
  await state.sealer.seal('value', 'x')
  const at = await saveBackup(state.capture())
  const restore = async (dataDir: string, secret: string, ...flags: string[]) => {
    await writeFile(at('secret'), `${secret.repeat(32)}\n`)
    return runAgainst('', [
      'snapshot',
      'restore',
      at('backup'),
      '--data-dir',
      at(dataDir),
      '--node-id',
      'n1',
      '--secret-file',
      at('secret'),
      ...flags,
    ])
  }
  const stored = (dataDir: string) =>
    readSnapshotFile(at(dataDir, 'snapshots', readdirSync(at(dataDir, 'snapshots'))[0] ?? ''))

  expect((await restore('same', 's')).code).toBe(0)
  await (await Survivor.open(at('same'))).found()
  expect((await stored('same')).image.rows).toEqual(state.capture().rows)

  expect((await restore('other', 'o')).stderr).toContain('different cluster secret')
  expect((await restore('other', 'o', '--discard-secrets', '--voters', 'n1,n2')).stderr).toMatch(
    /n2 .*--discard-secrets/,
  )
  expect((await stored('other')).facts).toMatchObject({ featureLevel: lowestFeatureLevel, sealedSecrets: false })
})
