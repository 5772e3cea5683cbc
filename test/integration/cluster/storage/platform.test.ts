import { execFileSync } from 'node:child_process'
import { chmod, mkdir, mkdtemp, readFile, readdir, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { afterEach, beforeEach, expect, it } from 'vitest'
import { repositoryRoot } from '../../../../scripts/lib/node-process.ts'
import { LevelRecords } from '../../../../src/cluster/storage/level-records.ts'

let folder = ''
beforeEach(async () => {
  folder = await mkdtemp(path.join(tmpdir(), 'quorate-platform-'))
})
afterEach(async () => {
  await chmod(folder, 0o700)
  await rm(folder, { recursive: true })
})

it('reads the newest value when a bit of a Bloom filter is flipped', async () => {
  const key = Buffer.from('head')
  const records = new LevelRecords(folder)
  await records.open()
  for (const value of [1, 2]) {
    const batch = records.batch()
    batch.put(key, Uint8Array.of(value))
    await batch.write({ sync: true })
    // Reopening moves the write-ahead log into a new table.
    await records.close()
    await records.open()
  }
  await records.close()

  const tables = (await readdir(path.join(folder, 'raft'))).filter((name) => name.endsWith('.ldb')).toSorted()
  expect(tables).toHaveLength(2)
  const file = path.join(folder, 'raft', tables[1] ?? '')
  const bytes = await readFile(file)
  // The meta index maps this name to the filter's offset, a one-byte varint in a table this small.
  const filterName = 'filter.leveldb.BuiltinBloomFilter2'
  expect(bytes.includes(filterName)).toBe(true)
  const filterAt = bytes.readUInt8(bytes.indexOf(filterName) + filterName.length)
  const at = bytes.findIndex((byte, index) => index >= filterAt && byte !== 0)
  bytes[at] = bytes.readUInt8(at) & (bytes.readUInt8(at) - 1)
  await writeFile(file, bytes)

  expect(await records.open()).toBeNull()
  const values = [await records.get(key), await records.get(Buffer.from('hea'))]
  await records.close()
  expect(values.map((value) => value?.[0])).toEqual([2, undefined])
})

it('opens a data directory whose parent can be searched but not read', async () => {
  const dataDir = path.join(folder, 'data')
  await mkdir(dataDir)
  await chmod(dataDir, 0o777)
  // Like 0711 under another owner. Root ignores permissions, so the child drops them.
  await chmod(folder, 0o311)
  const script = `
    import { LevelRecords } from './src/cluster/storage/level-records.ts'
    import { SnapshotFileStore } from './src/cluster/storage/snapshot-file-store.ts'
    if (process.getuid() === 0) process.setuid(65534)
    const records = new LevelRecords(process.argv[1])
    await records.open()
    await new SnapshotFileStore(process.argv[1]).open()
    await records.close()`
  execFileSync(process.execPath, ['--input-type=module', '-e', script, dataDir], {
    cwd: repositoryRoot,
  })
  expect((await readdir(dataDir)).toSorted()).toEqual(['raft', 'snapshots'])
})
