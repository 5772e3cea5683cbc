import type * as fsPromises from 'node:fs/promises'
import { mkdir, mkdtemp, readFile, readdir, rm, stat, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest'
import { initialConfiguration } from '../../../../../src/cluster/consensus/first-entry.ts'
import { decideRecovery } from '../../../../../src/cluster/consensus/recovery.ts'
import { refuseUnfinished } from '../../../../../src/features/cluster/membership/joining/data-dir.ts'
import {
  finishBootstrap,
  bootstrapCluster,
  revisionGap,
} from '../../../../../src/features/cluster/backup/bootstrap-files.ts'
import type { Founding } from '../../../../../src/features/cluster/backup/bootstrap-files.ts'
import {
  readMembership,
  writeMembership,
} from '../../../../../src/features/cluster/membership/joining/membership-file.ts'
import { readSnapshotFile } from '../../../../../src/features/cluster/backup/snapshot-file.ts'
import { decodeSnapshot } from '../../../../../src/features/cluster-state/snapshot.ts'
import type { StateImage } from '../../../../../src/features/cluster-state/snapshot.ts'
import { LevelLogStore } from '../../../../../src/cluster/storage/level-log-store.ts'
import { SnapshotFileStore } from '../../../../../src/cluster/storage/snapshot-file-store.ts'
import type { ClusterId, NodeId } from '../../../../../src/model/ids.ts'
import { OperatingError } from '../../../../../src/model/operating-error.ts'
import { realFiles } from '../../../../../src/std/os/files.ts'
import { savedSnapshot } from '../../../../fixtures/saved-snapshot.ts'

/** This many renames succeed. Every later one fails, as if the process had died there. */
const renames = vi.hoisted(() => ({ left: Infinity }))
/** Files whose names have this ending can be created but not written. */
const unwritable = vi.hoisted(() => ({ ending: '\0' }))
vi.mock('node:fs/promises', async (importOriginal) => {
  const original = await importOriginal<typeof fsPromises>()
  const rename: typeof original.rename = async (from, to) => {
    if (renames.left === 0) throw new Error('it ends here')
    renames.left -= 1
    await original.rename(from, to)
  }
  const open: typeof original.open = async (file, ...how) => {
    const handle = await original.open(file, ...how)
    if (String(file).endsWith(unwritable.ending)) handle.writeFile = () => Promise.reject(new Error('the disk is full'))
    return handle
  }
  return { ...original, rename, open }
})

let dir = ''
let image: StateImage
beforeEach(async () => {
  dir = await mkdtemp(path.join(tmpdir(), 'quorate-founding-'))
  const file = path.join(dir, 'saved')
  await writeFile(file, savedSnapshot(3))
  ;({ image } = await readSnapshotFile(file))
})
afterEach(() => rm(dir, { recursive: true, force: true }))

const clusterId = 'c2' as ClusterId
const voters = ['n1', 'n2', 'n3'] as NodeId[]
const dataDir = (): string => path.join(dir, 'data')
const founding = (): Founding => ({
  dataDir: dataDir(),
  nodeId: 'n1' as NodeId,
  clusterId,
  voters,
  image,
  term: 5,
  aside: null,
})

/** What a node finds in the directory. */
async function start(at = dataDir()) {
  const store = new LevelLogStore(at)
  const snapshots = new SnapshotFileStore(at)
  const stored = await store.open({ nodeId: null })
  try {
    const found = await snapshots.open()
    const recovery = decideRecovery(stored, { ...found, hasNamed: found.newest?.index === stored.snapshot?.index })
    const bytes = stored.snapshot === null ? null : await snapshots.read(stored.snapshot)
    const state = bytes === null ? null : decodeSnapshot(bytes)
    return { stored, recovery, image: state !== null && 'malformed' in state ? null : state }
  } finally {
    await snapshots.close()
    await store.close()
  }
}

describe('a bootstrapped data directory', () => {
  it('belongs to a voter that has not voted, whose log starts from the state far above its revisions', async () => {
    const founded = await bootstrapCluster(founding())
    expect(founded).toEqual({ nodeId: 'n1', clusterId, voters, index: 4 + revisionGap, aside: null })
    // Like a saved snapshot, it is readable only by its owner.
    expect((await stat(dataDir())).mode & 0o777).toBe(0o700)
    const { stored, recovery } = await start()
    expect(stored).toMatchObject({
      nodeId: 'n1',
      promise: { clusterId, voters },
      joined: null,
      entries: [],
      damage: null,
    })
    expect(stored.hardState).toEqual({ term: 5, vote: null, commit: founded.index, isRecovering: false })
    expect(stored.snapshot).toMatchObject({ index: founded.index, term: 5, time: 1000 })
    expect(recovery).toMatchObject({ kind: 'start', lost: null })
    expect(initialConfiguration(stored)).toMatchObject({ clusterId, voters, learners: [] })
    expect(await readdir(dataDir())).not.toContain('founding')
  })

  it('starts above every earlier generation of the node, to which clients may still refer', async () => {
    const beganAt = Math.floor(Date.now() / 1000)
    await bootstrapCluster(founding())
    const { stored } = await start()
    expect(stored.generation).toBeGreaterThan(beganAt)
  })

  it('keeps keys, revisions and idempotency records, and drops the old processes', async () => {
    await bootstrapCluster(founding())
    const { image: kept } = await start()
    expect(image.members).toHaveLength(1)
    expect(kept?.kv).toEqual(image.kv)
    expect(kept?.answers).toEqual(image.answers)
    expect([kept?.members, kept?.replicas, kept?.appliedIndex]).toEqual([[], [], 4 + revisionGap])
  })

  it("drops the old cluster's drain requests, leave requests and join tokens", async () => {
    const token = {
      id: '0123456789abcdef',
      createdAt: 1000,
      expiresAt: 61_000,
      usesMax: 1,
      usedBy: [],
      isRevoked: false,
      note: '',
    }
    const drains = [{ node: 'n1' as NodeId, drain: 'leave' as const }]
    await bootstrapCluster({ ...founding(), image: { ...image, drains, tokens: [token] } })
    const { image: kept } = await start()
    expect([kept?.drains, kept?.tokens]).toEqual([[], []])
  })

  it('supports log indexes above 32 bits', async () => {
    const { index } = await bootstrapCluster({ ...founding(), image: { ...image, appliedIndex: 2 ** 40 } })
    const { stored, image: kept } = await start()
    expect([stored.snapshot?.index, kept?.appliedIndex, index]).toEqual([index, index, 2 ** 40 + revisionGap])
  })

  it('is byte for byte the same state on every voter', async () => {
    await bootstrapCluster(founding())
    const other = path.join(dir, 'other')
    await bootstrapCluster({ ...founding(), dataDir: other, nodeId: 'n2' as NodeId })
    const name = `${4 + revisionGap}-5.snapshot`
    const [one, two] = await Promise.all([dataDir(), other].map((at) => readFile(path.join(at, 'snapshots', name))))
    expect(one).toEqual(two)
  })

  it('moves the previous contents to a subfolder, except the records of child processes', async () => {
    await mkdir(path.join(dataDir(), 'raft'), { recursive: true })
    for (const name of ['raft/old', 'vote', 'before-x', 'children']) await writeFile(path.join(dataDir(), name), name)
    await bootstrapCluster({ ...founding(), aside: 'before-recover' })
    expect((await readdir(path.join(dataDir(), 'before-recover'))).sort()).toEqual(['raft', 'vote'])
    expect(await readdir(path.join(dataDir(), 'before-recover', 'raft'))).toEqual(['old'])
    expect(await readdir(dataDir())).toEqual(expect.arrayContaining(['before-x', 'children', 'raft', 'snapshots']))
    expect((await start()).stored.damage).toBe(null)
  })

  it('keeps the credentials of a token join, bound to the new cluster', async () => {
    const joined = { clusterId: 'c1' as ClusterId, clusterName: 'prod', secret: 's'.repeat(40), peers: ['a:1'] }
    const addresses = { listen: { raft: '10.0.0.1:6272' }, advertise: { raft: null } }
    await writeMembership(realFiles, dataDir(), { node: 'n1' as NodeId, joined, addresses })
    await bootstrapCluster({ ...founding(), aside: 'before-recover' })
    expect(await readMembership(realFiles, dataDir())).toEqual({
      node: 'n1',
      tokenClusterId: 'c1',
      joined: { ...joined, clusterId },
      addresses,
    })
    expect(await readdir(path.join(dataDir(), 'before-recover'))).toEqual([])
  })
})

describe('an interrupted bootstrap', () => {
  /** Fills the directory with contents that cannot be mistaken for a node's. */
  async function begun(): Promise<void> {
    for (const name of old) await mkdir(path.join(dataDir(), name, 'old'), { recursive: true })
  }
  const old = ['raft', 'snapshots', 'vote']
  const oldIn = async (folder: string): Promise<string[]> => {
    const found: string[] = []
    for (const name of await readdir(folder).catch((): string[] => [])) {
      const within = await readdir(path.join(folder, name)).catch((): string[] => [])
      if (within.includes('old')) found.push(name)
    }
    return found.sort()
  }

  it('at any step either changes nothing, or blocks startup until it is completed', async () => {
    const seen = { untouched: 0, completed: 0 }
    for (let step = 0; ; step += 1) {
      await rm(dataDir(), { recursive: true, force: true })
      await begun()
      renames.left = step
      const ended = await bootstrapCluster({ ...founding(), aside: 'before-recover' }).catch((error: unknown) => error)
      renames.left = Infinity
      if (!(ended instanceof OperatingError)) break
      expect(ended.code).toBe('storage-failed')
      const isStarted = await refuseUnfinished(realFiles, dataDir()).then(
        () => true,
        () => false,
      )
      const finished = await finishBootstrap(dataDir())
      expect([step, isStarted], 'a start is refused while there is something to complete').toEqual([
        step,
        finished === null,
      ])
      const aside = path.join(dataDir(), 'before-recover')
      expect([await oldIn(dataDir()), await oldIn(aside)]).toEqual(finished === null ? [old, []] : [[], old])
      const now = finished === null ? null : (await start()).stored
      expect([now?.promise?.clusterId ?? null, now?.damage ?? null]).toEqual([finished?.clusterId ?? null, null])
      await refuseUnfinished(realFiles, dataDir())
      expect(await finishBootstrap(dataDir())).toBe(null)
      seen[finished === null ? 'untouched' : 'completed'] += 1
    }
    // Renames: the snapshot and the completion marker, then three files out, the mark, and raft, snapshots, the vote
    // file and new-disk in.
    expect(seen).toEqual({ untouched: 2, completed: 8 })
  })

  it('changes nothing if the disk fills just before the completion marker', async () => {
    await begun()
    unwritable.ending = 'built'
    await expect(bootstrapCluster({ ...founding(), aside: 'before-recover' })).rejects.toMatchObject({
      code: 'storage-failed',
    })
    unwritable.ending = '\0'
    expect(await finishBootstrap(dataDir())).toBe(null)
    await refuseUnfinished(realFiles, dataDir())
    expect(await oldIn(dataDir())).toEqual(old)
  })

  it('during staging blocks startup, changes nothing, and can be started again', async () => {
    await mkdir(path.join(dataDir(), 'founding', 'new', 'raft'), { recursive: true })
    await expect(refuseUnfinished(realFiles, dataDir())).rejects.toMatchObject({ code: 'storage-failed' })
    expect(await finishBootstrap(dataDir())).toBe(null)
    await bootstrapCluster(founding())
    await refuseUnfinished(realFiles, dataDir())
  })
})
