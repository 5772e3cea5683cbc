/**
 * LevelDB aborts the process when it compacts a table whose keys are out of order. A failure here ends the test's
 * worker.
 */
import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { expect, it, onTestFinished } from 'vitest'
import { LevelRecords } from '../../../../src/cluster/storage/level-records.ts'
import { openLevelFrames } from '../../../../src/features/observability/history/level-frames.ts'

function newFolder() {
  const folder = mkdtempSync(path.join(tmpdir(), 'quorate-level-'))
  onTestFinished(() => rmSync(folder, { recursive: true }))
  return folder
}

/** Makes the first key of the folder's table sort after all others. */
function disorder(folder) {
  const file = path.join(
    folder,
    readdirSync(folder).find((name) => name.endsWith('.ldb')),
  )
  const bytes = readFileSync(file)
  bytes.write('z', bytes.indexOf('key'))
  writeFileSync(file, bytes, { flag: 'r+' })
}

const keys = Array.from({ length: 2000 }, (_, at) => `key${String(at).padStart(5, '0')}`)

it('compacts a table of the log that was damaged while it was open', async () => {
  const folder = newFolder()
  const records = new LevelRecords(folder)
  const write = () => {
    const batch = records.batch()
    for (const key of keys) batch.put(Buffer.from(key), Buffer.from(`value of ${key}`))
    return batch.write({ sync: false })
  }
  await records.open()
  await write()
  await records.close()
  await records.open()
  disorder(path.join(folder, 'raft'))
  await records.verify()
  expect((await records.verify()).damage).toMatchObject({ mend: 'rewrite' })
  await write()
  await records.compact(Buffer.from('a'), Buffer.from('zz'))
  const rows = records.iterate(Buffer.from('a'), Buffer.from('zz'))
  const found = [...(await rows.next()), ...(await rows.next()), ...(await rows.next())]
  expect(found.map(([key]) => Buffer.from(key).toString())).toEqual(keys)
  await rows.close()
  await records.close()
  expect(await records.open()).toBeNull()
  await records.close()
})

it('opens a compressed history, and keeps a damaged one from LevelDB', async () => {
  const folder = newFolder()
  let frames = await openLevelFrames(folder)
  await frames.batch(keys.map((key) => ({ type: 'put', key, value: { text: key.repeat(20) } })))
  for (let round = 0; round < 2; round += 1) {
    await frames.close()
    frames = await openLevelFrames(folder)
  }
  expect(await frames.keys().all()).toEqual(keys)
  await frames.close()
  disorder(folder)
  await expect(openLevelFrames(folder)).rejects.toMatchObject({ code: 'LEVEL_CORRUPTION' })
})
