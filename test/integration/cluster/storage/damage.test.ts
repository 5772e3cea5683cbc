import { spawn } from 'node:child_process'
import { once } from 'node:events'
import {
  appendFile,
  cp,
  mkdtemp,
  open,
  readFile,
  readdir,
  rename,
  rm,
  stat,
  truncate,
  writeFile,
} from 'node:fs/promises'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { createInterface } from 'node:readline'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import type { Entry, HardState } from '../../../../src/cluster/raft/entry.ts'
import { Random } from '../../../../src/std/random.ts'
import { LevelLogStore } from '../../../../src/cluster/storage/level-log-store.ts'
import type { StoredNode } from '../../../../src/cluster/storage/log-store.ts'
import { slotBytes } from '../../../../src/cluster/storage/vote-record.ts'
import { SnapshotFileStore } from '../../../../src/cluster/storage/snapshot-file-store.ts'
import type { ClusterId } from '../../../../src/model/ids.ts'
import { batch, entry, n1, n2, snapshotOf } from '../../../fixtures/log-batches.ts'

const promise = { clusterId: 'c1' as ClusterId, voters: [n1, n2] }
const snapshot = snapshotOf(700, 3)
const snapshotBytes = new Uint8Array(20_000).fill(7)
const logFile = /^\d+\.log$/

/** What was durable when the files were last written. */
type Truth = { readonly hardState: HardState; readonly entries: readonly Entry[] }

/**
 * Writes several hundred synced batches over four starts, so that the log spans tables of several levels and the
 * write-ahead log. It includes a truncation, a compaction and a vote in a later term.
 */
async function writeLog(dataDir: string): Promise<Truth> {
  const written: Entry[] = []
  const random = new Random(5)
  const add = (term: number, count: number): Entry[] =>
    Array.from({ length: count }, () => {
      const made = entry(written.length + 1, term, `${written.length} `.repeat(random.below(800)))
      written.push(made)
      return made
    })
  for (const term of [1, 2, 3, 4]) {
    const store = new LevelLogStore(dataDir)
    await store.open({ nodeId: n1 })
    if (term === 1) await store.writePromise(promise)
    for (let at = 0; at < 100; at += 1) {
      const commit = written.length
      await store.write(batch({ term, vote: n1, commit, entries: add(term, 1 + (at % 5)) }))
    }
    if (term === 2) {
      written.length -= 3
      const [truncateFrom, commit] = [written.length + 1, written.length - 2]
      await store.write(batch({ term: 3, vote: n1, commit, truncateFrom, entries: add(3, 2) }))
    }
    if (term === 3) {
      const snapshots = new SnapshotFileStore(dataDir)
      await snapshots.open()
      await snapshots.write(snapshot, snapshotBytes)
      await snapshots.close()
      const commit = written.length
      await store.write(batch({ term: 3, vote: n1, commit, compact: { firstIndex: 300, snapshot } }))
    }
    await store.close()
  }
  return {
    hardState: { term: 4, vote: n1, commit: written.length - 5, isRecovering: false },
    entries: written.slice(299),
  }
}

/** Opens the store, compares it with what was durable, and returns the kind of outcome. */
async function checkedStart(dataDir: string, truth: Truth): Promise<'sound' | 'damage'> {
  const store = new LevelLogStore(dataDir)
  try {
    const stored = await store.open({ nodeId: null })
    expect(stored).toMatchObject({ nodeId: n1, promise, joined: null })
    if (stored.damage === null) expectWhole(stored, truth)
    else await expectTold(store, stored, truth)
    return stored.damage === null ? 'sound' : 'damage'
  } finally {
    await store.close()
  }
}

function expectWhole({ hardState, snapshot: found, entries }: StoredNode, truth: Truth): void {
  expect(hardState).toEqual(truth.hardState)
  expect(found).toEqual(snapshot)
  expectSame(entries, truth.entries)
}

async function expectTold(store: LevelLogStore, stored: StoredNode, truth: Truth): Promise<void> {
  expect(stored.damage?.why).toMatch(/.../)
  expect(stored.hardState).toMatchObject({ term: truth.hardState.term, isRecovering: false })
  expect([null, n1]).toContain(stored.hardState.vote)
  expectSame(stored.entries, truth.entries.slice(0, stored.entries.length))
  await repair(store, stored)
}

function expectSame(found: readonly Entry[], expected: readonly Entry[]): void {
  expect(found.length).toBe(expected.length)
  const at = found.findIndex((each, n) => !isSameEntry(each, expected[n]))
  if (at >= 0) expect(found[at]).toEqual(expected[at])
}

function isSameEntry(a: Entry, b: Entry | undefined): boolean {
  const isSame = b !== undefined && a.index === b.index && a.term === b.term && a.kind === b.kind
  return isSame && a.id === b.id && a.time === b.time && Buffer.compare(a.data, b.data) === 0
}

/** Quarantines the log as a node does, and checks that the next start is clean. */
async function repair(store: LevelLogStore, stored: StoredNode): Promise<void> {
  const reaches = stored.entries.length > 0 && (stored.entries.at(-1)?.index ?? 0) >= snapshot.index
  const begin = {
    why: stored.damage?.why ?? '',
    hardState: { ...stored.hardState, commit: snapshot.index, isRecovering: true },
    snapshot,
    entries: reaches ? stored.entries : [],
  }
  const begun = await store.quarantine(begin)
  expect(begun).toMatchObject({
    damage: null,
    generation: expect.any(Number) as number,
    quarantine: { why: begin.why },
  })
  const { term, vote } = begin.hardState
  const next = entry((begin.entries.at(-1)?.index ?? snapshot.index) + 1, term)
  await store.write({
    ...batch({ term, vote, commit: next.index, entries: [next] }),
    hardState: { ...begin.hardState },
  })
}

type Harm = { readonly what: string; readonly file: string; readonly harm: (file: string) => Promise<void> }

/**
 * For each file: flipped bits, zeroed pages and truncations at several positions, deletion, and duplicated contents.
 */
async function harms(dataDir: string, places: number): Promise<Harm[]> {
  const random = new Random(11)
  const names = (await readdir(dataDir, { recursive: true })).sort()
  const manifest = names.find((name) => name.includes('MANIFEST'))
  const found: Harm[] = []
  for (const name of names) {
    const stats = await stat(path.join(dataDir, name))
    // LevelDB's info log and lock file hold no data.
    if (!stats.isFile() || /LOG|LOCK/.test(name)) continue
    found.push({ what: 'gone', file: name, harm: (file) => rm(file) })
    found.push({ what: 'there twice', file: name, harm: async (file) => appendFile(file, await readFile(file)) })
    if (manifest !== undefined && logFile.test(path.basename(name)))
      found.push({ what: 'the manifest', file: name, harm: (file) => cp(path.join(dataDir, manifest), file) })
    for (let n = 0; n < places; n += 1) {
      // Most of a vote file slot is never written.
      const at = random.below(name === 'vote' ? 200 : stats.size) + (name === 'vote' ? random.below(2) * slotBytes : 0)
      const bit = 1 << random.below(8)
      found.push({
        what: `bit ${bit} of byte ${at} flipped`,
        file: name,
        harm: (file) => change(file, at, 1, (old) => old ^ bit),
      })
      found.push({ what: `cut at ${at}`, file: name, harm: (file) => truncate(file, at) })
      const page = at - (at % 4096)
      found.push({ what: `page at ${page} zeroed`, file: name, harm: (file) => change(file, page, 4096, () => 0) })
    }
  }
  return found
}

async function change(file: string, at: number, length: number, to: (old: number) => number): Promise<void> {
  const handle = await open(file, 'r+')
  try {
    const bytes = new Uint8Array(Math.min(length, (await handle.stat()).size - at))
    await handle.read(bytes, 0, bytes.length, at)
    await handle.write(bytes.map(to), 0, bytes.length, at)
  } finally {
    await handle.close()
  }
}

describe('a corrupt data directory', () => {
  let root: string
  let whole: string
  let truth: Truth
  let copies = 0

  beforeAll(async () => {
    root = await mkdtemp(path.join(tmpdir(), 'quorate-damage-'))
    whole = path.join(root, 'whole')
    truth = await writeLog(whole)
  })
  afterAll(() => rm(root, { recursive: true }))

  async function copyOf(folder: string): Promise<string> {
    const copy = path.join(root, `copy-${copies++}`)
    await cp(folder, copy, { recursive: true })
    return copy
  }

  it('is intact before the corruption', async () => {
    const names = await readdir(path.join(whole, 'raft'))
    expect(names.filter((name) => name.endsWith('.ldb')).length).toBeGreaterThan(1)
    expect((await stat(path.join(whole, 'raft', names.find((name) => logFile.test(name)) ?? ''))).size).toBeGreaterThan(
      100_000,
    )
    expect(await checkedStart(await copyOf(whole), truth)).toBe('sound')
  })

  it(
    'never silently loses a durable entry, whichever byte of whichever file is hit',
    { timeout: 600_000 },
    async () => {
      const outcomes = { sound: 0, damage: 0 }
      for (const { what, file, harm } of await harms(whole, 3)) {
        if (file.startsWith('snapshots')) continue
        const copy = await copyOf(whole)
        await harm(path.join(copy, file))
        try {
          outcomes[await checkedStart(copy, truth)] += 1
          expect(await again(copy)).toBeNull()
        } catch (cause) {
          throw new Error(`${file}: ${what}`, { cause })
        }
        await rm(copy, { recursive: true })
      }
      // Only corruption of one vote file slot, or duplicated contents of the manifest or vote file, may go unnoticed.
      expect(outcomes.sound).toBeLessThanOrEqual(11)
      expect(outcomes.damage).toBeGreaterThan(45)
    },
  )

  it('is detected when the log was replaced by an older copy', async () => {
    const older = await copyOf(whole)
    const copy = await copyOf(whole)
    const store = new LevelLogStore(copy)
    await store.open({ nodeId: null })
    await store.close()
    await rm(path.join(copy, 'raft'), { recursive: true })
    await cp(path.join(older, 'raft'), path.join(copy, 'raft'), { recursive: true })
    expect(await checkedStart(copy, truth)).toBe('damage')
  })

  it('is not reported when unsynced writes are lost, at any cut', async () => {
    const copy = await copyOf(whole)
    const store = new LevelLogStore(copy)
    await store.open({ nodeId: null })
    const { hardState } = truth
    const next = [1, 2, 3].map((n) => entry((truth.entries.at(-1)?.index ?? 0) + n, 4, 'x'.repeat(300)))
    await store.write(batch({ ...hardState, entries: next }))
    const log = path.join('raft', (await readdir(path.join(copy, 'raft'))).find((name) => logFile.test(name)) ?? '')
    const synced = (await stat(path.join(copy, log))).size
    for (const commit of [1, 2, 3])
      await store.write(batch({ ...hardState, commit: hardState.commit + commit, sync: false }))
    const size = (await stat(path.join(copy, log))).size
    expect(size).toBeGreaterThan(synced + 200)
    // An open LevelDB deletes tables in the background, so it cannot be copied. Closing it leaves the write-ahead log
    // as it is.
    await store.close()
    expect((await stat(path.join(copy, log))).size).toBe(size)
    for (let at = synced; at <= size; at += 1 + Math.floor((size - synced) / 20)) {
      const cut = await copyOf(copy)
      await truncate(path.join(cut, log), at)
      const cutStore = new LevelLogStore(cut)
      const { damage, entries } = await cutStore.open({ nodeId: null })
      expect([damage, entries.length]).toEqual([null, truth.entries.length + 3])
      await cutStore.close()
      await rm(cut, { recursive: true })
    }
  })

  it("is not reported when the newer write-ahead log's number has more digits", async () => {
    const copy = await copyOf(whole)
    const store = new LevelLogStore(copy)
    await store.open({ nodeId: null })
    await store.close()
    const raft = path.join(copy, 'raft')
    const findLog = async (): Promise<string> =>
      path.join(raft, (await readdir(raft)).find((name) => logFile.test(name)) ?? '')
    const later = await readFile(await findLog())
    await rm(raft, { recursive: true })
    await cp(path.join(whole, 'raft'), raft, { recursive: true })
    const log = await findLog()
    await rename(log, path.join(raft, '999999.log'))
    await writeFile(path.join(raft, '1000000.log'), later)
    await writeFile(log, '')
    expect(await checkedStart(copy, truth)).toBe('sound')
  })

  it('is not reported after a kill, and all acknowledged writes survive', async () => {
    const at = path.join(root, 'killed')
    let last = 0
    for (let start = 1; start <= 6; start += 1) {
      const acknowledged = await writeUntilKilled(at, 20 + start * 17)
      const store = new LevelLogStore(at)
      const { damage, entries, hardState } = await store.open({ nodeId: null })
      await store.close()
      expect(damage).toBeNull()
      expect(acknowledged.index).toBeGreaterThan(last)
      last = entries.at(-1)?.index ?? 0
      expect(last).toBeGreaterThanOrEqual(acknowledged.index)
      expect(hardState.term).toBeGreaterThanOrEqual(acknowledged.term)
    }
  })

  /** The corruption that another start reports. */
  async function again(dataDir: string): Promise<StoredNode['damage']> {
    const store = new LevelLogStore(dataDir)
    const { damage } = await store.open({ nodeId: null })
    await store.close()
    return damage
  }
})

/** Kills a writing process after it has acknowledged this many batches, and returns its last acknowledgement. */
async function writeUntilKilled(dataDir: string, batches: number): Promise<{ index: number; term: number }> {
  const program = path.resolve(import.meta.dirname, '../../../fixtures/log-store-process.ts')
  const child = spawn(process.execPath, [program, dataDir, 'write'], {
    stdio: ['pipe', 'pipe', 'inherit'],
  })
  const exit = once(child, 'exit')
  let acknowledged = { index: 0, term: 0 }
  let lines = 0
  for await (const line of createInterface({ input: child.stdout })) {
    const [, index, term] = /^durable (\d+) (\d+)$/.exec(line) ?? []
    if (index === undefined) continue
    acknowledged = { index: Number(index), term: Number(term) }
    lines += 1
    if (lines === batches) child.kill('SIGKILL')
  }
  await exit
  return acknowledged
}
