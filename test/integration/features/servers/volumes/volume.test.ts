import { execFileSync } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import fs from 'node:fs'
import path from 'node:path'
import { buffer } from 'node:stream/consumers'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { gzipSync } from 'node:zlib'
import { Header } from 'tar'
import { describe, expect, it, onTestFinished, vi } from 'vitest'
import { chunkBytes, limits } from '../../../../../src/features/servers/volumes/core/image.ts'
import { checkpointIntervalMs } from '../../../../../src/features/servers/volumes/session.ts'
import { sizeText } from '../../../../../src/std/text/bytes.ts'
import { contentOf, MiB, result, setUp } from './volume-harness.ts'

function fillWithEveryKind({ file }) {
  fs.mkdirSync(file(`deep/${'ü'.repeat(100)}/${'n'.repeat(200)}`), { recursive: true })
  fs.mkdirSync(file('empty'), 0o750)
  fs.writeFileSync(file('deep/large'), randomBytes(3 * chunkBytes + 1))
  fs.writeFileSync(file('run me\n.sh'), '#!/bin/sh', { mode: 0o755 })
  fs.writeFileSync(file('__proto__'), '')
  fs.symlinkSync('deep/large', file('relative'))
  fs.symlinkSync(`/nowhere/${'x'.repeat(150)}`, file('dangling'))
  fs.linkSync(file('deep/large'), file('hard'))
}

describe('a volume', () => {
  it('moves files, modes, links, renames, deletions and changes of kind', async () => {
    const { start, moved } = setUp()
    const server = await start()
    const { file } = server
    expect(await server.call(() => fillWithEveryKind(server))).toBe(result)
    const outcome = await server.call(() => {
      fs.renameSync(file('deep'), file('renamed'))
      fs.rmdirSync(file('empty'))
      fs.writeFileSync(file('empty'), 'now a file')
      fs.rmSync(file('relative'))
      fs.mkdirSync(file('relative'), 0o555)
      fs.chmodSync(file('__proto__'), 0o400)
      execFileSync('mkfifo', [file('fifo')])
    })
    expect(outcome).toBe(result)
    expect(await moved()).toEqual(contentOf(server.dir))
  })

  it('names the limit on entries, and inspects none of them until they fit again', async () => {
    const { start, moved } = setUp()
    const server = await start()
    const { entries } = limits
    onTestFinished(() => void (limits.entries = entries))
    limits.entries = 5
    const write = () =>
      server.call(() => 'abcdef'.split('').forEach((name) => fs.writeFileSync(server.file(name), name)))
    const refusal = /more than 5 files, directories and links, which is the limit; .* in volume\.exclude; /
    expect((await write()).error.message).toMatch(refusal)
    const scan = vi.spyOn(server.directory, 'scan')
    expect((await write()).error.message).toMatch(refusal)
    expect(scan).not.toHaveBeenCalled()
    expect(await server.call(() => fs.rmSync(server.file('f')))).toBe(result)
    expect(Object.keys(await moved())).toEqual('abcde'.split(''))
  })

  it('notices every change that keeps the size and the modification time', async () => {
    const { start, moved, record } = setUp()
    const server = await start()
    for (let count = 10; count < 20; count++) {
      const before = record().layers.at(-1)
      await server.call(() => {
        fs.writeFileSync(server.file('a'), String(count))
        fs.utimesSync(server.file('a'), 1000, 1000)
      })
      expect(record().layers.at(-1)).not.toBe(before)
    }
    expect((await moved()).a).toMatch(/ 19$/)
    expect(fs.statSync((await start(2)).file('a')).mtimeMs).toBe(1_000_000)
  })

  it('stores only changed chunks, and nothing for a call that changes nothing', async () => {
    const { start, record } = setUp()
    const server = await start()
    const data = randomBytes(4 * MiB)
    await server.write('db', data)
    await server.write('db', data.fill(1, MiB, MiB + 10))
    expect(record().layers.at(-1).bytes).toBeLessThan(chunkBytes + 8192)
    await server.call(() => fs.renameSync(server.file('db'), server.file('other')))
    expect(record().layers.at(-1).bytes).toBeLessThan(8192)
    await server.call(() => undefined)
    expect(record()).toMatchObject({ sequence: 3, bytes: 4 * MiB, entries: 1 })
  })

  it('keeps the number and the size of its layers bounded', async () => {
    const { start, moved, record } = setUp()
    const server = await start()
    await server.write('fixed', randomBytes(MiB))
    for (let count = 0; count < 40; count++)
      await server.call(() => {
        fs.writeFileSync(server.file(`f${count}`), randomBytes(count % 4 === 0 ? 2 * MiB : 100))
        fs.rmSync(server.file(`f${count - 3}`), { force: true })
      })
    await server.end()
    expect(record().layers.length).toBeLessThanOrEqual(16)
    expect(record().layers.reduce((sum, { bytes }) => sum + bytes, 0)).toBeLessThan(15 * MiB)
    expect(await moved()).toEqual(contentOf(server.dir))
  })

  it('reads nothing outside its directory, even if a link appears during the checkpoint', async () => {
    const { start, moved, root, nodes, until } = setUp()
    const outside = path.join(root, 'outside')
    fs.mkdirSync(outside)
    fs.writeFileSync(path.join(outside, 'f'), 'SECRET')
    const server = await start()
    const settle = server.directory.settle.bind(server.directory)
    server.directory.settle = (files) => {
      server.directory.settle = settle
      fs.rmSync(server.file('d'), { recursive: true })
      fs.symlinkSync(outside, server.file('d'))
      fs.rmSync(server.file('g'))
      fs.symlinkSync(path.join(outside, 'f'), server.file('g'))
      return settle(files)
    }
    const answered = vi.fn<() => void>()
    void server
      .call(() => {
        fs.mkdirSync(server.file('d'))
        for (const name of ['d/f', 'g']) fs.writeFileSync(server.file(name), 'inside')
      })
      .then(answered)
    await until(() => expect(answered).toHaveBeenCalledWith(result), 5)
    expect(await moved()).toEqual({ d: `-> ${outside}`, g: `-> ${outside}/f` })
    expect(JSON.stringify(contentOf(path.join(nodes[0].dataDir, 'blobs')))).not.toContain('SECRET')
    await server.directory.remove()
    expect(fs.readdirSync(outside)).toEqual(['f'])
  })

  it('takes a checkpoint only while no call is writing', async () => {
    const { start, record, moved } = setUp()
    const server = await start()
    const [slow, late] = [Promise.withResolvers(), vi.fn<() => void>()]
    const slowCall = server.call(() => slow.promise)
    expect(await server.call(() => undefined)).toBe(result)
    fs.writeFileSync(server.file('slow'), 'half')
    const quickCall = server.write('quick', 'q')
    await vi.waitFor(() => expect(fs.readdirSync(server.dir)).toContain('quick'), 30_000)
    for (let turn = 0; turn < 50; turn++) await nextTurn()
    const lateCall = server.call(late)
    await nextTurn()
    expect([record().sequence, late.mock.calls.length]).toEqual([0, 0])
    fs.writeFileSync(server.file('slow'), 'whole')
    slow.resolve()
    expect(await Promise.all([slowCall, quickCall, lateCall])).toEqual([result, result, result])
    expect((await moved()).slow).toMatch(/whole$/)
  })

  it('stores a call although the server appends to a log all the time', async () => {
    const { start, moved } = setUp()
    const server = await start()
    const scan = server.directory.scan.bind(server.directory)
    server.directory.scan = (options) => (fs.appendFileSync(server.file('log'), 'line\n'), scan(options))
    expect(await server.write('a', 'kept')).toBe(result)
    expect((await moved()).a).toMatch(/kept$/)
  })

  it('reports an unknown outcome without a majority, and for a replaced node', async () => {
    const { start, down, moved } = setUp()
    const server = await start()
    down.add('n2').add('n3')
    const refused = await server.write('a', '1')
    expect(refused).toMatchObject({ kind: 'unknown', error: { code: 'outcome-unknown' } })
    // The directory still differs from the checkpoint, so repeating the call proves nothing.
    expect((await server.call(() => undefined)).kind).toBe('unknown')
    down.clear()
    await start(2)
    expect((await server.write('a', '2')).error.message).toContain('moved to another node')
    expect(server.restart).toHaveBeenCalledOnce()
    await server.end()
    expect(await moved()).toEqual({})
    await expect(server.attach()).rejects.toThrow('placed on another node')
  })

  it('stores changes between calls periodically and at a stop', async () => {
    const { start, moved, record, until } = setUp()
    const server = await start()
    fs.writeFileSync(server.file('periodic'), '')
    await until(() => expect(record().entries).toBe(1), checkpointIntervalMs)
    fs.writeFileSync(server.file('at-stop'), '')
    await server.end()
    expect(Object.keys(await moved())).toEqual(['at-stop', 'periodic'])
  })

  it('returns to the last checkpoint if the server ends during a call', async () => {
    const { start } = setUp()
    const server = await start()
    await server.write('a', 'whole')
    await server.call(() => (fs.truncateSync(server.file('a')), { kind: 'unknown' }))
    await server.end()
    await server.attach()
    expect(fs.readFileSync(server.file('a'), 'utf8')).toBe('whole')
  })

  it('does not acknowledge a write that a crash discarded before its checkpoint', async () => {
    const server = await setUp().start()
    const outcome = await server.call(async () => {
      fs.writeFileSync(server.file('a'), '1')
      await server.end()
      await server.attach()
    })
    expect(outcome.error.message).toContain('its process ended before a checkpoint')
  })

  it('refuses writes while it is full, and recovers when files are deleted', async () => {
    const { start, record } = setUp()
    const server = await start(0, { bytesMax: MiB })
    const { error } = await server.write('big', randomBytes(2 * MiB))
    expect(error.message).toContain('the volume is full: its files take 2 MiB, and volume.bytesMax is 1 MiB')
    await vi.waitFor(() => expect(record().problem?.isFull).toBe(true), 30_000)
    expect(await server.call(() => fs.rmSync(server.file('big')))).toBe(result)
    await vi.waitFor(() => expect(record().problem).toBeNull(), 30_000)
    expect(server.restart).not.toHaveBeenCalled()
    await server.call(() => fs.writeFileSync(server.file('huge'), Buffer.alloc(258 * MiB, 1)))
    expect(server.restart).toHaveBeenCalledOnce()
  })

  it('never stores a directory that was removed as an empty volume', async () => {
    const { start, moved } = setUp()
    const server = await start()
    await server.write('a', '1')
    expect((await server.call(() => fs.rmSync(server.dir, { recursive: true }))).kind).toBe('unknown')
    expect(Object.keys(await moved())).toEqual(['a'])
  })
})

describe('an archive', () => {
  const member = (header) => {
    const block = Buffer.alloc(512)
    new Header({ type: 'File', size: 0, mode: 0o644, ...header }).encode(block)
    return block
  }
  const archive = (...headers) => Buffer.concat([...headers.map(member), Buffer.alloc(1024)])

  it("is exchanged with the system's tar, also compressed", async () => {
    const { start, download, upload, moved, root } = setUp()
    const server = await start()
    await server.call(() => fillWithEveryKind(server))
    const expected = contentOf(server.dir)
    const { bytes, parts } = await download()
    const exported = await buffer(parts)
    expect(exported.length).toBe(bytes)
    const unpacked = path.join(root, 'unpacked')
    fs.mkdirSync(unpacked)
    execFileSync('tar', ['-xp', '-C', unpacked], { input: exported })
    expect(contentOf(unpacked)).toEqual(expected)
    const packed = execFileSync('tar', ['-c', '-C', server.dir, '.'], {
      env: { ...process.env, COPYFILE_DISABLE: '1' },
    })
    for (const data of [exported, packed, gzipSync(packed)]) {
      await upload(archive({ path: 'other' }))
      await upload(data)
      expect(await moved()).toEqual(expected)
    }
  })

  it.each([
    ['a parent path', archive({ path: 'a/../../b' }), 'not a relative path'],
    ['an absolute path', archive({ path: '/b' }), 'not a relative path'],
    [
      'a file behind a link',
      archive({ path: 'l', type: 'SymbolicLink', linkpath: '..' }, { path: 'l/b' }),
      'which is a link',
    ],
    [
      'a link in place of a directory',
      archive({ path: 'l/b' }, { path: 'l', type: 'SymbolicLink', linkpath: '..' }),
      'both a directory',
    ],
    ['a hard link to the outside', archive({ path: 'l', type: 'Link', linkpath: '../b' }), 'of type Link'],
    ['a device', archive({ path: 'd', type: 'CharacterDevice' }), 'of type CharacterDevice'],
    [
      'too much data',
      Buffer.concat([member({ path: 'big', size: 2 * MiB }), Buffer.alloc(2 * MiB, 1), archive()]),
      'does not fit',
    ],
    ['a name that cannot be read', archive({ path: 'caf\uFFFD' }), 'is not UTF-8'],
    ['a missing end', member({ path: 'a' }), 'incomplete'],
    ['a cut file', archive({ path: 'a', size: 5000 }), 'incomplete'],
    ['cut gzip data', gzipSync(archive({ path: 'a' })).subarray(0, 30), 'gzip data'],
    ['other data', Buffer.from('x'.repeat(4000)), 'not a tar file'],
    ['no data', Buffer.alloc(0), 'not a tar file'],
  ])('with %s is refused, and changes nothing', async (_, data, reason) => {
    const { upload, record } = setUp()
    await upload(archive({ path: 'kept' }))
    const before = record()
    await expect(upload(data, MiB)).rejects.toThrow(reason)
    expect(record()).toBe(before)
  })
})

it('states the size of a small volume without rounding it to zero', () => {
  expect([0, 70, 3072, 2 ** 20].map(sizeText)).toEqual(['0 B', '70 B', '3 KiB', '1 MiB'])
})
