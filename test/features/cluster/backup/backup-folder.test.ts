import { existsSync, mkdtempSync, readdirSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { afterEach, beforeEach, expect, it } from 'vitest'
import { loadConfigObject } from '../../../../src/config/load.ts'
import { BackupFolder } from '../../../../src/features/cluster/backup/backup-folder.ts'
import { readSnapshotFile } from '../../../../src/features/cluster/backup/snapshot-file.ts'
import { NodeSandboxHost } from '../../../../src/features/servers/registry/sandbox-host.ts'
import { savedSnapshot } from '../../../fixtures/saved-snapshot.ts'

let dir = ''
beforeEach(() => void (dir = mkdtempSync(path.join(tmpdir(), 'quorate-backups-'))))
afterEach(() => rmSync(dir, { recursive: true, force: true }))

const snapshot = savedSnapshot(2)
const on = (day: number) => Date.UTC(2030, 0, day, 3)
const nameOf = (day: number, ending = '') => `n1-2030010${day}T030000Z-c1-aa${ending}.snapshot`
const names = () => readdirSync(dir).toSorted()
const folder = (options = {}) =>
  new BackupFolder({
    dir,
    node: 'n1',
    keep: 2,
    spareBytes: 1000,
    freeBytes: async () => 1e9,
    mayCreate: false,
    mount: { async require() {}, async remember() {} },
    ...options,
  })

function save(day: number, { parts = [snapshot], blobs = [], into = folder() } = {}) {
  const bytes = parts.reduce((sum, { length }) => sum + length, 0)
  const source = { bytes, parts: parts as never, blobs, close() {} }
  return into.save(source, { clusterId: 'c1', secretId: 'aa' }, on(day), new AbortController().signal)
}

it('keeps the newest backups, which are private and can be restored', async () => {
  for (const day of [1, 2, 3]) await save(day)
  expect(names()).toEqual([nameOf(2), nameOf(3)])
  const { file, time } = await folder().newest('c1', on(4))
  expect([time, (await readSnapshotFile(file)).facts.keys, statSync(file).mode & 0o077]).toEqual([on(3), 2, 0])
})

it('deletes its own unfinished files, and no file of a user, another node or another cluster', async () => {
  const others = ['mine.snapshot', `n1-${nameOf(1)}`, nameOf(1).replace('c1', 'c0'), 'n2-20300101T030000Z-c1-aa.tmp']
  for (const name of [...others, 'n1-20300101T030000Z-c1-aa.tmp']) writeFileSync(path.join(dir, name), '')
  expect(await folder().newest('c1', on(2))).toBeUndefined()
  for (const day of [2, 3, 4]) await save(day)
  expect(names()).toEqual([...others, nameOf(3), nameOf(4)].toSorted())
})

it('keeps the only good backup if the new one is damaged or does not fit', async () => {
  await save(1)
  const damaged = snapshot.with(snapshot.length - 1, snapshot.at(-1) ^ 1)
  await expect(save(2, { parts: [damaged], into: folder({ keep: 1 }) })).rejects.toMatchObject({
    code: 'storage-failed',
  })
  const into = folder({ keep: 1, freeBytes: async () => snapshot.length + 999 })
  await expect(save(2, { into })).rejects.toMatchObject({ code: 'disk-full' })
  expect(names()).toEqual([nameOf(1)])
})

it('gives up when something else fills the disk during the backup', async () => {
  const free = [1e9, 1000]
  const into = folder({ freeBytes: async () => free.shift() })
  await expect(save(1, { parts: [new Uint8Array(2 ** 24), snapshot], into })).rejects.toMatchObject({
    code: 'disk-full',
  })
  expect(names()).toEqual([])
})

it('never replaces a complete backup with one that lacks a part of a volume', async () => {
  const lacking = { parts: [snapshot, new Uint8Array(5)], blobs: [{ key: 'lost', bytes: 4, isEssential: true }] }
  for (const day of [1, 2]) await save(day)
  for (const day of [3, 4]) await save(day, lacking)
  expect(names()).toEqual([nameOf(1), nameOf(2), nameOf(4, '.incomplete')])
  await save(5)
  expect(names()).toEqual([nameOf(2), nameOf(5)])
})

it('does not take a backup that is dated in the future for the newest', async () => {
  for (const day of [9, 1]) await save(day)
  expect(await folder().newest('c1', on(2))).toMatchObject({ time: on(1) })
  await save(2)
  expect(names()).toEqual([nameOf(1), nameOf(2)])
})

it('creates a deleted folder again only within the data directory', async () => {
  rmSync(dir, { recursive: true })
  await expect(save(1)).rejects.toThrow('create or mount it')
  expect(existsSync(dir)).toBe(false)
  await save(1, { into: folder({ mayCreate: true }) })
  expect(names()).toEqual([nameOf(1)])
})

const load = (backup: object) => loadConfigObject({ node: { dataDir: '/srv/data' }, backup }, { needsSecret: false })

it('hides the folder from sandboxes', () => {
  const { config } = load({ dir: '/srv/backups' })
  expect(new NodeSandboxHost({ registry: () => ({ config }) } as never).privatePaths()).toContain('/srv/backups')
})

it('refuses a folder among the data of the node, and warns of a schedule without a folder', () => {
  for (const each of ['/srv/data', '/srv/data/blobs/x']) expect(() => load({ dir: each })).toThrow('would mix backups')
  for (const each of ['/srv/data/backups/daily', '/srv/data2']) expect(load({ dir: each }).warnings).toEqual([])
  expect(load({ schedule: '@daily' }).warnings).toEqual([expect.stringContaining('set backup.dir')])
  expect(() => load({ dir: '/b', schedule: 'daily' })).toThrow('a cron pattern')
})
