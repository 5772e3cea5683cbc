import { randomBytes, randomUUID } from 'node:crypto'
import { existsSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import { buffer } from 'node:stream/consumers'
import { describe, expect, it, vi } from 'vitest'
import { encodeBlobs, readBlobs } from '../../src/blobs/backup.ts'
import { withSnapshotFile } from '../../src/features/cluster/backup/snapshot-file.ts'
import { partBytes } from '../../src/blobs/files.ts'
import { hashOf } from '../../src/blobs/keys.ts'
import { OperatingError } from '../../src/model/operating-error.ts'
import { blobCluster } from './blob-cluster.ts'

/** Registers one source on every node. Only the group `g` has an owner. */
function withSource(cluster, source = {}) {
  const referenced = new Map()
  const groups = new Set(['g'])
  const listeners = cluster.nodes.map(({ store }) =>
    store.register({
      referenced,
      ownsGroup: (group) => groups.has(group),
      mayBeCommitted: () => false,
      graceMs: 5000,
      ...source,
    }),
  )
  const changed = (key) => listeners.forEach((listener) => listener([key]))
  return {
    groups,
    refer: ({ key, bytes }) => (referenced.set(key, bytes), changed(key)),
    release: ({ key }) => (referenced.delete(key), changed(key)),
  }
}

describe('the blob store', () => {
  it.each([0, 1, partBytes, 9 * partBytes + 1])('streams %i bytes to another node in bounded parts', async (bytes) => {
    const { nodes, replies } = blobCluster()
    const data = randomBytes(bytes)
    const blob = await nodes[0].store.write('g/', [data.subarray(0, 5), data.subarray(5)])
    expect(blob).toEqual({ key: `g/${hashOf(data)}`, bytes })
    expect((await buffer(nodes[1].store.stream(blob))).equals(data)).toBe(true)
    expect(Math.max(0, ...replies)).toBeLessThanOrEqual(partBytes)
  })

  it('counts no copy on a node without a log, which may not be the voter whose id it has', async () => {
    const { nodes, down, withoutLog } = blobCluster()
    down.add('n2')
    withoutLog.add('n3')
    const { blob, sent } = await nodes[0].store.writeAndSend('g/', Buffer.from('a'), 1000)
    await expect(sent.get('n3')).rejects.toThrow('has not joined')
    await expect(nodes[0].store.replicate(blob)).rejects.toMatchObject({ code: 'no-quorum' })
  })

  it('replicates to a majority, and fails without one', async () => {
    const { nodes, down } = blobCluster()
    const [first, second] = [await nodes[0].store.write('g/', 'a'), await nodes[0].store.write('g/', 'b')]
    down.add('n3')
    await nodes[0].store.replicate(first)
    expect(readFileSync(nodes[1].fileOf(first), 'utf8')).toBe('a')
    down.add('n2')
    await expect(nodes[0].store.replicate(second)).rejects.toMatchObject({ code: 'no-quorum' })
  })

  it('sends a small blob with one request to each voter, and counts only those that stored it', async () => {
    const { nodes, down, replies } = blobCluster()
    const { store } = nodes[0]
    async function send(text) {
      const { blob, sent } = await store.writeAndSend('g/', Buffer.from(text), 1000)
      await store.replicate(blob, 1000, sent)
      return blob
    }
    down.add('n3')
    const blob = await send('a\nb')
    expect(nodes.slice(0, 2).map(({ fileOf }) => readFileSync(fileOf(blob), 'utf8'))).toEqual(['a\nb', 'a\nb'])
    expect(replies).toHaveLength(1)
    down.add('n2')
    await expect(send('c')).rejects.toMatchObject({ code: 'no-quorum' })
  })

  it('fetches a blob again from its start if the earlier bytes were damaged, and deletes an abandoned download', async () => {
    const [first, { store }] = blobCluster(['n1', 'n2']).nodes
    const blob = await first.store.write('g/', Buffer.alloc(3 * partBytes, 1))
    const interrupt = () => store.files.resume(blob, [Buffer.alloc(partBytes, 2)])
    expect(await interrupt()).toBeNull()
    for (const left of [partBytes, 0]) {
      await store.files.scan('g')
      expect(await store.files.receivedBytes(blob.key)).toBe(left)
    }
    await interrupt()
    await store.fetch(blob)
    expect([await store.files.isIntact(blob.key), await store.files.receivedBytes(blob.key)]).toEqual([true, 0])
  })

  it('writes to a folder that has been removed since its last write', async () => {
    const [{ store, fileOf }] = blobCluster().nodes
    rmSync(path.dirname(fileOf(await store.write('g/', 'a'))), { recursive: true })
    expect(readFileSync(fileOf(await store.write('g/', 'b')), 'utf8')).toBe('b')
  })

  it('replicates to the new voters if one leaves during the write', async () => {
    const voters = ['n1', 'n2']
    const { nodes } = blobCluster(voters)
    nodes[0].rpc.request = async () => {
      voters.pop()
      throw new Error('n2 has left')
    }
    await expect(nodes[0].store.replicate(await nodes[0].store.write('g/', 'a'))).resolves.toBeUndefined()
  })

  it('skips damaged copies, and tells a lost blob from an unreachable one', async () => {
    const { nodes, down } = blobCluster()
    const blob = await nodes[2].store.write('g/', 'good')
    for (const node of nodes.slice(0, 2)) {
      await node.store.fetch(blob)
      writeFileSync(node.fileOf(blob), 'evil')
    }
    expect(String(await nodes[0].store.read(blob))).toBe('good')
    for (const node of [nodes[0], nodes[2]]) rmSync(node.fileOf(blob))
    await expect(nodes[0].store.read(blob)).rejects.toMatchObject({ code: 'not-found' })
    down.add('n3')
    await expect(nodes[0].store.read(blob)).rejects.toMatchObject({ code: 'no-quorum' })
    expect(readdirSync(path.dirname(nodes[0].fileOf(blob)))).toEqual([])
  })

  it('counts a blob as lost only if an up-to-date state refers to it, and until it is written again', async () => {
    const barrier = vi.fn<() => Promise<unknown>>().mockRejectedValue(new OperatingError('no-leader', 'behind'))
    const cluster = blobCluster(['n1'], barrier)
    const [{ store, fileOf }] = cluster.nodes
    const [needed, obsolete] = [await store.write('g/', 'a'), await store.write('g/', 'b')]
    const source = withSource(cluster)
    for (const blob of [needed, obsolete]) rmSync(fileOf(blob))
    for (const blob of [needed, obsolete]) source.refer(blob)
    await cluster.until(() => expect(barrier.mock.calls.length).toBeGreaterThan(2))
    expect([store.missing.count, store.lost.count]).toEqual([2, 0])
    barrier.mockImplementation(async () => source.release(obsolete))
    await cluster.until(() => expect(store.lost.count).toBe(1))
    await store.write('g/', 'a')
    expect(store.lost.count).toBe(0)
  })

  it('passes on the error of a stream, and keeps nothing of it', async () => {
    const [{ store, dataDir }] = blobCluster().nodes
    async function* broken() {
      yield Buffer.from('a')
      throw new Error('upload aborted')
    }
    await expect(store.write('g/', broken())).rejects.toThrow('upload aborted')
    expect(readdirSync(path.join(dataDir, 'blobs/g'))).toEqual([])
    await expect(store.write('../', 'a')).rejects.toThrow('invalid blob key')
  })

  it('repairs missing and damaged copies without being asked', async () => {
    const cluster = blobCluster()
    const [one, two, three] = cluster.nodes
    const blob = await one.store.write('g/', 'good')
    withSource(cluster).refer(blob)
    const isSound = () =>
      expect([two, three].map((node) => readFileSync(node.fileOf(blob), 'utf8'))).toEqual(['good', 'good'])
    await cluster.until(isSound)
    rmSync(two.fileOf(blob))
    writeFileSync(three.fileOf(blob), 'evil')
    await cluster.until(isSound, 60_000)
  })

  it('collects only what is neither referenced, pinned nor pending', async () => {
    const cluster = blobCluster(['n1'])
    const [{ store, fileOf, dataDir }] = cluster.nodes
    const [kept, pinned, pending, released, abandoned] = await Promise.all(
      ['a', 'b', 'c', 'd', 'e'].map((text) => store.write('g/', text)),
    )
    await store.write('orphan/', 'f')
    writeFileSync(path.join(dataDir, 'blobs/g', `${randomUUID()}.tmp`), 'left by a crash')
    const source = withSource(cluster, { mayBeCommitted: (key) => key === pending.key })
    for (const blob of [kept, pinned, released]) source.refer(blob)
    const unpin = store.pin([pinned.key])
    for (const blob of [pinned, released]) source.release(blob)
    await cluster.until(() => expect(existsSync(fileOf(released))).toBe(false))
    expect(existsSync(fileOf(abandoned))).toBe(true)
    const stored = () => new Set(readdirSync(path.join(dataDir, 'blobs'), { recursive: true }))
    await cluster.until(() => expect(stored()).toEqual(new Set(['g', kept.key, pinned.key, pending.key])), 60_000)
    unpin()
    await cluster.until(() => expect(existsSync(fileOf(pinned))).toBe(false))
    source.groups.clear()
    source.release(kept)
    await cluster.until(() => expect(stored().size).toBe(0))
  })

  it('keeps only so many bytes of a group for their time of grace', async () => {
    const cluster = blobCluster(['n1'])
    const [{ store, fileOf }] = cluster.nodes
    const source = withSource(cluster, { graceMs: 300_000, graceBytesMax: 25 })
    const blobs = await Promise.all(['a', 'b', 'c', 'd'].map((letter) => store.write('g/', letter.repeat(10))))
    for (const blob of blobs) source.refer(blob)
    store.pin([blobs[0].key])
    for (const blob of blobs) source.release(blob)
    await cluster.until(() => expect(blobs.map((blob) => existsSync(fileOf(blob)))).toEqual([true, false, true, true]))
  })

  it('reads the folders of version 0.2.0', async () => {
    const [{ store, dataDir }] = blobCluster(['n1']).nodes
    for (const [folder, group, tag] of [
      ['answers', 'answers', ''],
      ['blobs/run', 'run', '0123456789abcdef-'],
    ]) {
      mkdirSync(path.join(dataDir, folder), { recursive: true })
      writeFileSync(path.join(dataDir, folder, tag + hashOf('old')), 'old')
      expect(String(await store.read({ key: `${group}/${tag}${hashOf('old')}`, bytes: 3 }))).toBe('old')
    }
  })
})

it('copies blobs through a backup file, and detects a damaged one', async () => {
  const { nodes, root } = blobCluster()
  const [{ store }, target] = nodes
  const data = randomBytes(2 * partBytes + 3)
  const blobs = [await store.write('g/', data), { key: `g/${hashOf('gone')}`, bytes: 4 }]
  const encoded = await buffer(encodeBlobs(blobs, async (blob) => (blob === blobs[0] ? store.stream(blob) : null)))
  const file = path.join(root, 'backup')
  writeFileSync(file, Buffer.concat([Buffer.from('snapshot'), encoded]))
  const read = (to?) => withSnapshotFile(file, (opened) => readBlobs(opened, blobs, to))
  expect(await read(target.store.files)).toEqual([blobs[1]])
  expect(readFileSync(target.fileOf(blobs[0])).equals(data)).toBe(true)
  for (const at of [0, 100, encoded.length - 1]) {
    writeFileSync(file, encoded.with(at, encoded[at] ^ 1))
    await expect(read()).rejects.toThrow('is corrupted')
  }
})
