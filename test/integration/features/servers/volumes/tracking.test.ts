/** A checkpoint of a large volume inspects only what may have changed, and still misses nothing. */
import { execFileSync, spawnSync } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import fs from 'node:fs'
import path from 'node:path'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { describe, expect, it, onTestFinished, vi } from 'vitest'
import { ChunkHashes } from '../../../../../src/features/servers/volumes/chunk-hashes.ts'
import { spanBytes } from '../../../../../src/features/servers/volumes/core/image.ts'
import { checkpointIntervalMs } from '../../../../../src/features/servers/volumes/session.ts'
import { auditIntervalMs } from '../../../../../src/features/servers/volumes/survey.ts'
import { WorkingCopy } from '../../../../../src/features/servers/volumes/working-copy.ts'
import { processTree, readProc } from '../../../../../src/std/os/process-tree.ts'
import { Random } from '../../../../../src/std/random.ts'
import { contentOf, result, setUp } from './volume-harness.ts'

const has = (command) => process.platform === 'linux' && spawnSync(command, ['--version']).status === 0
const files = 300

async function large(command = ['sh', '-c', 'echo; exec sleep 600']) {
  const cluster = setUp()
  const server = await cluster.start()
  await server.call(() => {
    for (const name of ['d', 'd/e']) fs.mkdirSync(server.file(name))
    for (let count = 0; count < files; count++) fs.writeFileSync(server.file(`d/${count}`), 'text')
  })
  const child = await server.spawn(...command)
  await server.call(() => undefined)
  const scan = vi.spyOn(server.directory, 'scan')
  const inspected = () => scan.mock.settledResults.reduce((sum, { value }) => sum + value.length, 0)
  const expectStored = async () => expect(await cluster.moved()).toEqual(contentOf(server.dir))
  return { ...cluster, server, child, inspected, expectStored }
}

describe.runIf(has('perl'))('a large volume', () => {
  it('inspects few files for a small write', async () => {
    const { server, inspected, expectStored } = await large()
    for (let count = 0; count < 5; count++) expect(await server.write(`d/${count}`, 'next')).toBe(result)
    expect(inspected()).toBeLessThan(40)
    await expectStored()
  })

  it.each([1, 2, 3])('stores random changes of names, links and trees (seed %i)', async (seed) => {
    const { server, expectStored, clock, warnings } = await large()
    const random = new Random(seed)
    const name = () => ['a', 'b', 'e', '1', '2'][random.below(5)]
    const pick = () => server.file([name(), `d/${name()}`, `d/e/${name()}`, `${name()}/${name()}`][random.below(4)])
    const changes = [
      () => fs.writeFileSync(pick(), String(random.below(10_000))),
      () => fs.appendFileSync(pick(), 'more'),
      () => fs.mkdirSync(pick(), { recursive: true }),
      () => fs.renameSync(pick(), pick()),
      () => fs.linkSync(pick(), pick()),
      () => fs.symlinkSync('/nowhere/a', pick()),
      () => fs.chmodSync(pick(), 0o700 + random.below(8)),
      () => fs.rmSync(pick(), { recursive: true }),
    ]
    for (let round = 0; round < 40; round++) {
      const outcome = await server.call(() => {
        for (let count = 0; count < 8; count++)
          try {
            changes[random.below(changes.length)]()
          } catch {
            // Many random changes are impossible.
          }
      })
      expect(outcome).toBe(result)
    }
    if (seed === 3) {
      clock.advance(auditIntervalMs)
      await server.write('last', '')
    }
    expect(warnings).toEqual([])
    await expectStored()
  })

  it('notices a write through a hard link outside it', async () => {
    const { server, root, expectStored } = await large()
    fs.linkSync(server.file('d/1'), path.join(root, 'outside'))
    await server.call(() => undefined)
    await server.call(() => fs.writeFileSync(path.join(root, 'outside'), 'next'))
    await expectStored()
  })

  it("notices a write after the kernel's queue has overflowed", async () => {
    const { server, expectStored } = await large()
    await server.call(() => {
      const busy = ['d/1', 'd/2'].map((name) => fs.openSync(server.file(name), 'r+'))
      const queued = Math.min(2 ** 20, Number(readProc('sys/fs/inotify/max_queued_events')))
      for (let count = 0; count < queued; count++) fs.writeSync(busy[count % 2], 'x', 0)
      for (const file of busy) fs.closeSync(file)
      fs.writeFileSync(server.file('d/3'), 'late')
    })
    await expectStored()
  })

  it.runIf(has('python3')).each([
    ['stays', 'pass'],
    ['ends while the file stays open', 'm.close(); m = None'],
    ['ends with the file', 'm.close(); f.close(); m = f = None'],
  ])('notices writes through a memory map that %s', async (_, afterwards) => {
    const script = `import mmap, sys\nm = f = None\nprint(flush=True)\nfor line in sys.stdin:
      f = f or open('d/1', 'r+b'); m = m if m is not None else mmap.mmap(f.fileno(), 0); m[0] = ord(line[0]); ${afterwards}; print(flush=True)`
    const { server, child, expectStored } = await large(['python3', '-c', script])
    for (const letter of 'abcd')
      await server.call(async () => {
        await (child.stdin.write(`${letter}\n`), once(child.stdout, 'data'))
      })
    expect(fs.readFileSync(server.file('d/1'), 'utf8')).toBe('dext')
    await expectStored()
  })

  it('scans everything without Perl', async () => {
    const sleep = execFileSync('which', ['sleep'], { encoding: 'utf8' }).trim()
    vi.stubEnv('PATH', '/nowhere')
    onTestFinished(() => void vi.unstubAllEnvs())
    const { server, inspected, expectStored } = await large(['/bin/sh', '-c', `echo; exec ${sleep} 600`])
    expect(await server.write('d/1', 'next')).toBe(result)
    expect(inspected()).toBeGreaterThan(files)
    await expectStored()
  })
})

describe.runIf(has('perl'))('an idle volume', () => {
  const sleeper = ['sh', '-c', 'echo; exec sleep 600']

  /** Resolves once its checks have ended. */
  async function idle({ command = sleeper, entries = 3 } = {}) {
    const cluster = setUp()
    const server = await cluster.start()
    await server.call(() => {
      fs.mkdirSync(server.file('d'))
      for (let count = 0; count < entries; count++) fs.writeFileSync(server.file(`d/${count}`), 'text')
    })
    const child = await server.spawn(...command)
    const watchIdle = vi.spyOn(WorkingCopy.prototype, 'watchIdle')
    onTestFinished(() => watchIdle.mockRestore())
    async function untilIdle() {
      watchIdle.mockClear()
      await cluster.until(() => expect(watchIdle).toHaveResolvedWith(true))
    }
    async function untilStored(change) {
      const { sequence } = cluster.record()
      await change()
      await cluster.until(() => expect(cluster.record().sequence).toBeGreaterThan(sequence))
    }
    await untilIdle()
    return { ...cluster, server, child, untilIdle, untilStored }
  }

  it.each([3, files])('of %i files is not scanned until something is written', async (entries) => {
    const { server, clock, untilStored, moved } = await idle({ entries })
    const scan = vi.spyOn(server.directory, 'scan')
    for (let round = 0; round < 30; round++) await (clock.advance(checkpointIntervalMs), nextTurn())
    expect(scan).not.toHaveBeenCalled()
    await untilStored(() => fs.appendFileSync(server.file('d/1'), ' and more'))
    expect(await moved()).toEqual(contentOf(server.dir))
  })

  it('is watched again after a call', async () => {
    const { server, untilIdle, untilStored, moved } = await idle()
    await server.call(() => fs.mkdirSync(server.file('new')))
    await untilIdle()
    await untilStored(() => fs.writeFileSync(server.file('new/file'), 'text'))
    expect(await moved()).toEqual(contentOf(server.dir))
  })

  it.runIf(has('python3')).each([
    ['was open before', "f = open('d/1', 'r+b')", ''],
    ['is opened later', '', "f = open('d/1', 'r+b')"],
  ])('stores a write through a memory map of a file that %s', async (_, before, later) => {
    const script = `import mmap\n${before}\nprint(flush=True)\ninput()\n${later}\nm = mmap.mmap(f.fileno(), 0)\nm[0] = 110\ninput()`
    const { child, untilStored, moved } = await idle({ command: ['python3', '-c', script] })
    await untilStored(() => child.stdin.write('\n'))
    expect((await moved())['d/1']).toMatch(/ next$/)
  })

  it('shares one helper with the others, and is scanned again if that ends', async () => {
    const volumes = [await idle(), await idle()]
    const helpers = processTree(process.pid).filter((pid) => readProc(`${pid}/comm`) === 'perl\n')
    expect(helpers).toHaveLength(1)
    process.kill(helpers[0], 'SIGKILL')
    for (const { server, untilStored } of volumes) await untilStored(() => fs.writeFileSync(server.file('a'), '1'))
  })
})

it('hashes a span of a large file again only if it has changed', () => {
  const hashes = new ChunkHashes()
  const span = randomBytes(spanBytes)
  const first = hashes.of(span, spanBytes)
  expect(hashes.of(Buffer.from(span), spanBytes)).toBe(first)
  span[spanBytes - 1] ^= 1
  expect(hashes.of(span, spanBytes).filter((hash) => !first.includes(hash))).toHaveLength(1)
})
