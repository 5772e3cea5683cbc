/** A checkpoint is one instant, and never the middle of a call. */
import { spawn } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import fs from 'node:fs'
import path from 'node:path'
import { build } from 'esbuild'
import { describe, expect, it, onTestFinished, vi } from 'vitest'
import { loadImage } from '../../../../../src/features/servers/volumes/layers.ts'
import { abandonedMs, checkpointIntervalMs, slowCallMs } from '../../../../../src/features/servers/volumes/session.ts'
import { withVolume } from '../../../../../src/mcp/upstream/stdio/volume-link.ts'
import { readProc } from '../../../../../src/std/os/process-tree.ts'
import { waitFor } from '../../../../wait.ts'
import { MiB, result, setUp } from './volume-harness.ts'

const timedOut = { kind: 'unknown' }

describe('a call whose client has given up', () => {
  it('is not stored until the server has answered it', async () => {
    const { start, record, clock, until, moved } = setUp()
    const server = await start()
    await server.write('a', 'old')
    await server.call(() => (fs.writeFileSync(server.file('a'), 'ha'), timedOut))
    clock.advance(checkpointIntervalMs)
    const [cancelled, repeated] = [server.sent, vi.fn<() => void>()]
    void server.call(() => undefined).then((outcome) => repeated(outcome, record().sequence))
    await until(() => expect(clock.monotonic()).toBeGreaterThan(checkpointIntervalMs + 4 * slowCallMs), 50)
    expect([record().sequence, server.restart.mock.calls.length, repeated.mock.calls]).toEqual([1, 0, []])
    fs.writeFileSync(server.file('a'), 'whole')
    cancelled.answered()
    await until(() => expect(repeated).toHaveBeenCalledWith(result, 2), 1)
    expect((await moved()).a).toMatch(/ whole$/)
  })

  it('holds up another write only for a while, and does not end the process', async () => {
    const { start, until, clock, moved } = setUp()
    const server = await start()
    await server.call(() => (fs.writeFileSync(server.file('a'), 'late'), timedOut))
    const answered = vi.fn<() => void>()
    void server.write('b', '1').then(answered)
    await until(() => expect(answered).toHaveBeenCalledWith(result))
    expect(clock.monotonic()).toBeGreaterThanOrEqual(abandonedMs)
    expect(server.restart).not.toHaveBeenCalled()
    expect(Object.keys(await moved())).toEqual(['a', 'b'])
  })

  it('is cancelled at the server, whose answer still shows when it has ended', async () => {
    const sent = { abandoned: vi.fn<() => void>(), answered: vi.fn<() => void>() }
    const attached = { callSent: (tool) => (tool === 'write' ? sent : null) }
    const inner = { request() {}, withdraw: () => false, abandon: vi.fn<(id: number) => string>(() => 'sent') }
    const opened = Promise.withResolvers()
    const source = withVolume(
      { name: 's' },
      { args: [], env: {} },
      () => ({ directory: '/v', attach: async () => attached }),
      () => ({
        open: (events) => (opened.resolve(events), inner),
      }),
    )
    const link = source.open({ message() {}, failed() {} })
    const events = await opened.promise
    for (const [id, name] of ['write', 'read'].entries()) {
      link.request(id + 1, JSON.stringify({ id: id + 1, method: 'tools/call', params: { name } }))
      expect(link.abandon(id + 1, 'cancel')).toBe('sent')
    }
    expect(inner.abandon.mock.calls).toEqual([
      [1, 'cancel'],
      [2, 'cancel'],
    ])
    events.message('{"jsonrpc":"2.0","id":1,"method":"ping"}', null)
    expect([sent.abandoned.mock.calls.length, sent.answered.mock.calls.length]).toEqual([1, 0])
    events.message('{"jsonrpc":"2.0","id":1,"result":{}}', null)
    expect(sent.answered).toHaveBeenCalledOnce()
    // The response of a command with `listen` breaks off, or has an error status.
    for (const [at, failure] of [{ isBroken: true }, {}].entries()) {
      link.request(at + 3, JSON.stringify({ id: at + 3, method: 'tools/call', params: { name: 'write' } }))
      events.failed(at + 3, { kind: 'unknown', ...failure })
      expect([sent.abandoned.mock.calls.length, sent.answered.mock.calls.length]).toEqual([2, 1 + at])
    }
  })
})

describe('a call that waits for its user', () => {
  it('holds up no other write until it has its answer', async () => {
    const { start, record, clock, until, moved } = setUp()
    const server = await start()
    const [asked, finished] = [Promise.withResolvers(), Promise.withResolvers()]
    const asking = server.call(async () => (asked.resolve(server.attached.questionAsked()), await finished.promise))
    const resume = await asked.promise
    expect(await server.write('a', '1')).toBe(result)
    await resume()
    fs.writeFileSync(server.file('b'), 'half')
    const later = server.write('c', '1')
    await vi.waitFor(() => expect(fs.existsSync(server.file('c'))).toBe(true), 30_000)
    await until(() => expect(clock.monotonic()).toBeGreaterThan(2 * checkpointIntervalMs))
    expect(record().sequence).toBe(1)
    fs.writeFileSync(server.file('b'), 'whole')
    finished.resolve()
    expect(await Promise.all([asking, later])).toEqual([result, result])
    expect((await moved()).b).toMatch(/ whole$/)
  })
})

describe('a call that changes nothing', () => {
  it('is refused in a full volume, also after a restart, until calls have deleted enough', async () => {
    const server = await setUp().start(0, { bytesMax: MiB })
    for (const name of ['a', 'b']) expect((await server.write(name, randomBytes(2 * MiB))).kind).toBe('unknown')
    expect((await server.call(() => undefined)).error.message).toMatch(/the volume is full.*tools\.TOOL\.readOnly/)
    await server.end()
    await server.attach({ bytesMax: MiB })
    expect((await server.call(() => undefined)).kind).toBe('unknown')
    expect((await server.call(() => fs.rmSync(server.file('a')))).kind).toBe('unknown')
    expect(await server.call(() => fs.rmSync(server.file('b')))).toBe(result)
  })

  it('waits for a slow call if it may repeat one that has timed out behind that call', async () => {
    const { start, until, clock, record } = setUp()
    const server = await start()
    const [slow, first, repeated] = [Promise.withResolvers(), vi.fn<() => void>(), vi.fn<() => void>()]
    void server.call(() => slow.promise)
    void server.call(() => fs.writeFileSync(server.file('a'), '1'), 1000).then(({ kind }) => first(kind))
    await until(() => expect(first).toHaveBeenCalledWith('unknown'), 100)
    void server.call(() => undefined).then((outcome) => repeated(outcome, record().entries))
    const since = clock.monotonic()
    await until(() => expect(clock.monotonic()).toBeGreaterThan(since + 8 * slowCallMs), 50)
    slow.resolve()
    await until(() => expect(repeated).toHaveBeenCalledWith(result, 1), 1)
  })

  it('waits neither for a slow call nor for the write behind it', async () => {
    const { start, until } = setUp()
    const server = await start()
    const slow = Promise.withResolvers()
    const calls = [server.call(() => slow.promise), server.write('a', '1')]
    await vi.waitFor(() => expect(fs.readdirSync(server.dir)).toEqual(['a']), 30_000)
    for (let round = 0; round < 3; round++) {
      const answered = vi.fn<() => void>()
      void server.call(() => undefined).then(answered)
      await until(() => expect(answered).toHaveBeenCalledWith(result), slowCallMs / 5)
    }
    slow.resolve()
    expect(await Promise.all(calls)).toEqual([result, result])
  })
})

describe.runIf(process.platform === 'linux')('a background writer', () => {
  const writer = `const fs = require('fs')
    fs.writeFileSync('m-filler', Buffer.alloc(4e6, 1))
    const filler = fs.openSync('m-filler', 'r+')
    for (let count = 0; ; count++) {
      fs.appendFileSync('a-data', 'x')
      fs.writeSync(filler, String(count), 0)
      fs.appendFileSync('z-index', 'x')
      if (count === 0) fs.writeSync(1, 'ready')
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 0.2)
    }`
  const inOwnSession = `const child = require('child_process').spawn(process.execPath, ['-e', ${JSON.stringify(
    writer.replace('if (count', 'if (!fs.existsSync(`/proc/${process.argv[1]}/fd/0`)) break; if (count'),
  )}, process.pid], { detached: true, stdio: 'inherit' })`

  it.each([
    ['in the server', writer],
    ['outside its process group', inOwnSession],
  ])('%s fails no write, and its files are stored as of one instant', async (_, code) => {
    const { start, nodes, state } = setUp()
    const server = await start()
    await server.spawn(process.execPath, '-e', code)
    for (let round = 0; round < 5; round++) {
      expect(await server.write('call', String(round))).toBe(result)
      const { entries } = await loadImage(nodes[0].store, state.tables.volumes.get('s').layers)
      expect([0, 1]).toContain(entries.get('a-data').bytes - entries.get('z-index').bytes)
    }
    const { size } = fs.statSync(server.file('a-data'))
    await waitFor('the writer to go on', () => fs.statSync(server.file('a-data')).size > size)
  })

  it('that cannot be frozen never has two growing files stored out of step', async () => {
    const { start, record, until } = setUp()
    const server = await start()
    const scan = server.directory.scan.bind(server.directory)
    server.directory.scan = (options) => {
      for (const name of ['a-data', 'z-index']) fs.appendFileSync(server.file(name), 'x')
      return scan(options)
    }
    const answered = vi.fn<() => void>()
    void server.call(() => undefined).then(answered)
    await until(() => expect(answered).toHaveBeenCalled(), 100)
    expect(record().sequence).toBe(0)
    await vi.waitFor(() => expect(record().problem?.message).toContain('keeps changing'), 30_000)
  })

  it('goes on if its node dies while it is frozen, through one watchdog for all servers', async () => {
    const servers = [1, 2, 3].map(() => spawn('sleep', ['600'], { detached: true, stdio: 'ignore' }))
    onTestFinished(() => servers.forEach((server) => server.kill('SIGKILL')))
    const { outputFiles } = await build({
      stdin: {
        contents: `import { ServerProcesses } from './server-processes.ts'
          const all = [${servers.map(({ pid }) => pid).join()}].map((pid) => new ServerProcesses(pid))
          Promise.all(all.map((each) => each.freeze())).then(() => (all[1].release(), console.log('frozen')))`,
        resolveDir: path.resolve('src/features/servers/volumes'),
      },
      bundle: true,
      platform: 'node',
      write: false,
    })
    const node = spawn(process.execPath, ['-e', outputFiles[0].text], { stdio: ['ignore', 'pipe', 'inherit'] })
    onTestFinished(() => void node.kill('SIGKILL'))
    await once(node.stdout, 'data')
    const stopped = () => servers.map(({ pid }) => readProc(`${pid}/stat`).includes(') T '))
    expect(stopped()).toEqual([true, false, true])
    expect(readProc(`${node.pid}/task/${node.pid}/children`).match(/\d+/g)).toHaveLength(1)
    node.kill('SIGKILL')
    await waitFor('the servers to go on', () => !stopped().includes(true))
  })
})
