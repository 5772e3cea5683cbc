import { Readable } from 'node:stream'
import { buffer } from 'node:stream/consumers'
import { beforeEach, describe, expect, it } from 'vitest'
import { emptyFrame } from '../../src/features/observability/history/core/frame.ts'
import { spanBytes } from '../../src/features/servers/volumes/core/image.ts'
import type { Disk } from '../../src/node/disk.ts'
import { realClock as clock } from '../../src/std/clock.ts'
import { readRange, withFile } from '../../src/std/os/files.ts'
import { noFollowReadFlags } from '../../src/std/os/no-follow.ts'

/** An empty data directory. `mount` reaches it anew, as a restarted node does. */
export type DiskPlace = {
  readonly dataDir: string
  mount(): Disk
  /** An upload with these files, in the format that the disk takes. */
  archiveOf(files: Record<string, string>): Buffer
}

/** The contract of every Disk. */
export function diskConformance(name: string, makePlace: () => DiskPlace): void {
  let place, disk, files
  const at = (file) => `${place.dataDir}/${file}`
  const textOf = async (file) => String(await files.readFile(at(file)))
  const write = (file, text) => files.writeFile(at(file), text, { mode: 0o600 })
  const mkdir = (folder) => files.mkdir(at(folder), { recursive: true, mode: 0o700 })
  const codeOf = (work) => work.then(() => 'none').catch(({ code }) => code)
  const restart = () => ({ files } = disk = place.mount())

  describe(`the disk ${name}`, () => {
    beforeEach(() => {
      place = makePlace()
      restart()
    })

    it('keeps files and folders across a restart', async () => {
      await mkdir('a/b')
      await write('a/b/one', 'a longer text')
      await write('a/b/one', 'é')
      files.mkdirSync(at('a/c'), { recursive: true })
      files.writeFileSync(at('a/c/two'), '2')
      const boot = files.bootId()
      restart()
      expect([await textOf('a/b/one'), String(files.readFileSync(at('a/c/two')))]).toEqual(['é', '2'])
      expect([(await files.readdir(at('a'))).sort(), files.readdirSync(at('a/c'))]).toEqual([['b', 'c'], ['two']])
      const { size, mode } = await files.stat(at('a/b/one'))
      expect([size, mode & 0o777, files.bootId()]).toEqual([2, 0o600, boot])
    })

    it('fails with the codes that stores test for', async () => {
      await write('file', '')
      await mkdir('folder')
      const attempts = [
        files.readFile(at('none')),
        files.readdir(at('none')),
        files.stat(at('none')),
        files.open(at('none'), 'r+'),
        files.open(at('none/file'), 'w'),
        files.rename(at('none'), at('file')),
        files.withinNoFollow(at('none'), async () => undefined),
        files.open(at('file'), 'wx'),
        files.link(at('file'), at('file')),
        files.readdir(at('file')),
        files.readFile(at('folder')),
        files.rm(at('none'), { force: true }),
      ]
      const expected = [...Array(7).fill('ENOENT'), 'EEXIST', 'EEXIST', 'ENOTDIR', 'EISDIR', 'none']
      expect(await Promise.all(attempts.map(codeOf))).toEqual(expected)
      expect(() => files.rmSync(at('none'))).toThrow('ENOENT')
    })

    it('writes, appends, overwrites, truncates and reads in parts', async () => {
      await withFile(files.open(at('file'), 'wx'), (file) => file.writeFile('ab').then(() => file.writeFile('cd')))
      await withFile(files.open(at('file'), 'a'), (file) => file.writeFile('efgh').then(() => file.truncate(7)))
      files.overwriteSync(at('file'), 'A', true)
      await files.truncate(at('file'), 6)
      expect([await textOf('file'), String(await readRange(files, at('file'), 4, 9))]).toEqual(['Abcdef', 'ef'])
      await withFile(files.open(at('file'), noFollowReadFlags), async (file) => {
        const part = Buffer.alloc(4)
        const next = async () => part.toString('utf8', 0, (await file.read(part, 0, 4)).bytesRead)
        expect([await next(), await next(), await next()]).toEqual(['Abcd', 'ef', ''])
        const stats = await file.stat({ bigint: true })
        expect([stats.size, stats.isFile()]).toEqual([6n, true])
      })
    })

    it('renames over a file, links, and removes trees', async () => {
      await Promise.all([write('old', 'old'), write('new', 'new'), mkdir('a/b'), mkdir('c/d'), mkdir('e/f')])
      await files.rename(at('new'), at('old'))
      await files.link(at('old'), at('linked'))
      files.rmSync(at('old'))
      await files.rm(at('a'), { recursive: true, force: true })
      await files.removeNoFollow(at('c'))
      await files.emptyNoFollow(at('e'))
      expect([files.readdirSync(at('')).sort(), await textOf('linked')]).toEqual([['e', 'linked'], 'new'])
      expect([await files.withinNoFollow(at('e'), files.readdir), files.existsSync(at('a'))]).toEqual([[], false])
    })

    it('keeps frames of history in the order of their keys', async () => {
      const first = await disk.openHistory(at('history'))
      await first.batch([3, 1, 4, 2].map((time) => ({ type: 'put', key: `t/${time}`, value: emptyFrame(time) })))
      await first.clear({ gte: 't/0', lt: 't/2' })
      await first.close()
      restart()
      const frames = await disk.openHistory(at('history'))
      expect(await Readable.from(frames.values({ gte: 't/1', lt: 't/4' })).toArray()).toEqual([
        emptyFrame(2),
        emptyFrame(3),
      ])
      expect(await frames.getMany(['t/1', 't/4'])).toEqual([undefined, emptyFrame(4)])
      await frames.close()
    })

    it("restores, scans, reads and removes a volume's directory", async () => {
      const directory = (await disk.volumes()).directoryAt(at('volumes/s'))
      expect([directory.exists(), await directory.scan()]).toEqual([false, null])
      const data = Buffer.alloc(spanBytes + 5, 'data')
      const entries = [
        ['a', { kind: 'directory', mode: 0o750 }],
        ['a/file', { kind: 'file', mode: 0o640, mtimeMs: 5000, bytes: data.length }],
        ['link', { kind: 'link', target: 'a/file' }],
      ]
      await directory.replace([['gone', entries[0][1]]], () => [])
      await directory.replace(entries, () => [data.subarray(0, 7), data.subarray(7)])
      await directory.sync(() => false)
      const scan = async (options?) => (await directory.scan(options)).toSorted((a, b) => (a.path < b.path ? -1 : 1))
      const before = await scan()
      expect(before).toMatchObject(entries.map(([path, entry]) => ({ path, ...entry })))
      expect(await scan({ isExcluded: (path) => path === 'a' })).toEqual([before[2]])
      const read = async (file, bytes) => {
        const spans = []
        for await (const span of directory.read(file, bytes)) spans.push(Buffer.from(span))
        return spans
      }
      expect(Buffer.concat(await read('a/file', data.length)).equals(data)).toBe(true)
      expect(await read('link', 1)).toEqual([])

      expect(await directory.settle([before[1]])).not.toBe(before[1].ctimeNs)
      files.overwriteSync(at('volumes/s/a/file'), 'D', false)
      expect((await scan()).map(({ stamp }, index) => stamp === before[index].stamp)).toEqual([true, false, true])
      await files.truncate(at('volumes/s/a/file'), 3)
      expect(await read('a/file', data.length)).toEqual([])
      await directory.remove()
      expect(directory.exists()).toBe(false)
    })

    it("seeds a volume from a sandbox's home", async () => {
      const directory = (await disk.volumes()).directoryAt(at('volumes/s'))
      await directory.replace([], () => [])
      expect(await directory.copyFrom(at('home'), () => false)).toBe(false)
      await mkdir('home')
      expect(await directory.copyFrom(at('home'), () => false)).toBe(false)
      await mkdir('home/notes')
      await write('home/notes/one', '1')
      expect([await directory.copyFrom(at('home'), () => false), await textOf('volumes/s/notes/one')]).toEqual([
        true,
        '1',
      ])
    })

    it('stores an upload by its content, and makes copies of it from a spare', async () => {
      const upload = (content) =>
        disk.receiveUpload(
          Readable.from([place.archiveOf(content)]),
          { workspace: at(`uploading/${Object.keys(content).join('')}`), programs: [], reserveBytes: 0, clock },
          buffer,
        )
      const { stored, files: count } = await upload({ a: '1', b: '2' })
      expect([count, (await upload({ b: '2', a: '1' })).stored]).toEqual([2, stored])
      expect(await codeOf(upload({}))).toBe('bad-request')

      let reads = 0
      const blobs = { stream: () => ((reads += 1), Readable.from([stored])) }
      const open = async () =>
        (await disk.packages()).openCopies(place.dataDir, { blobs, clock, signal: new AbortController().signal })
      const copies = await open()
      const archive = { key: 'key', bytes: stored.length, own: null }
      const copy = { server: 's', packageId: 'p', launch: 'launch', account: 'ann' }
      const [spare, directory] = [copies.at({ ...copy, launch: 'spare-1', account: undefined }), copies.at(copy)]
      await copies.ensure(spare, archive)
      await copies.ensure(directory, archive, { spare, finish() {} })
      expect([reads, copies.has(spare), String(files.readFileSync(`${directory}/code/b`))]).toEqual([1, false, '2'])
      restart()
      const later = await open()
      expect(later.all()).toEqual([{ ...copy, directory }])
      await later.remove(directory)
      expect(later.all()).toEqual([])
    })
  })
}
