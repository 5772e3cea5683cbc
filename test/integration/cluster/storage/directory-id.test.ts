import { cp, mkdtemp, readFile, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { Level } from 'level'
import { afterEach, beforeEach, expect, it } from 'vitest'
import { LevelLogStore } from '../../../../src/cluster/storage/level-log-store.ts'
import { decodeMeta, encodeMeta, metaKey } from '../../../../src/cluster/storage/log-record.ts'
import { decodeSlots, encodeSlot } from '../../../../src/cluster/storage/vote-record.ts'
import { n1 } from '../../../fixtures/log-batches.ts'

let root: string
let first: string
const at = (...names: string[]) => path.join(root, 'data', ...names)

/** Opens the directory as a node does, which sets a damaged log aside. */
async function idOf(dataDir = at()): Promise<string> {
  const store = new LevelLogStore(dataDir)
  const { damage, hardState, directory } = await store.open({ nodeId: n1 })
  if (damage !== null)
    await store.quarantine({
      why: damage.why,
      hardState: { ...hardState, isRecovering: true },
      snapshot: null,
      entries: [],
    })
  await store.close()
  return directory
}

beforeEach(async () => {
  root = await mkdtemp(path.join(tmpdir(), 'quorate-directory-'))
  first = await idOf()
})
afterEach(() => rm(root, { recursive: true }))

it('a directory keeps its id through restarts and a move', async () => {
  await cp(at(), path.join(root, 'moved'), { recursive: true })
  expect([await idOf(), await idOf(path.join(root, 'moved'))]).toEqual([first, first])
})

it.each(['raft', 'vote'])('a directory keeps its id if only "%s" is lost', async (name) => {
  await rm(at(name), { recursive: true })
  expect([await idOf(), await idOf()]).toEqual([first, first])
})

it('a wiped log gets another id', async () => {
  for (const name of ['raft', 'vote']) await rm(at(name), { recursive: true })
  expect(await idOf()).not.toBe(first)
})

it('a directory keeps its id if an older release has rewritten the meta record and the vote file', async () => {
  const level = new Level<Uint8Array, Uint8Array>(at('raft'), { keyEncoding: 'view', valueEncoding: 'view' })
  await level.put(metaKey, encodeMeta({ ...decodeMeta(await level.get(metaKey)), directory: undefined } as never))
  await level.close()
  const { record, count } = decodeSlots(await readFile(at('vote'))) as never
  await writeFile(at('vote'), encodeSlot({ ...(record as object), directory: undefined } as never, count))
  expect(await idOf()).toBe(first)
})
