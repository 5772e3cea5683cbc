import { spawn } from 'node:child_process'
import { existsSync, mkdirSync, mkdtempSync, readFileSync, readdirSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import { realClock } from '../../../../../src/std/clock.ts'
import { Child, type ChildEvents } from '../../../../../src/process/child/child-process.ts'
import { ChildRecords, type ChildRecord } from '../../../../../src/process/child/child-records.ts'
import { realPrograms } from '../../../../../src/mcp/upstream/real-programs.ts'
import { defaultLimits, type UpstreamLimits } from '../../../../../src/mcp/upstream/limits.ts'
import { isGroupAlive, startTimeOf } from '../../../../../src/process/child/process-group.ts'
import { silentLog } from '../../../../../src/std/log/log.ts'
import { waitFor } from '../../../../wait.ts'
import { isAlive, messageOf, resultOf, startUpstreams, stdioServer } from '../upstreams-under-test.ts'
import type { UnderTest } from '../upstreams-under-test.ts'
import { recordDuration } from '../../../../durations.ts'

const short: Partial<UpstreamLimits> = { exitGraceMs: 300, termGraceMs: 300 }
let dataDir: string

beforeEach(() => {
  dataDir = mkdtempSync(path.join(tmpdir(), 'quorate-children-'))
})

afterEach(() => rmSync(dataDir, { recursive: true, force: true }))

type Pids = { server: number; grandchild: number }
const pidsOf = (outcome: Parameters<typeof resultOf>[0]) => resultOf(outcome).structuredContent as Pids
const childFiles = () => readdirSync(path.join(dataDir, 'children'))

const startedBy = ({ log }: UnderTest): number =>
  log.lines.filter(({ event }) => event === 'upstream-process-started').length
const nextTurn = (): Promise<void> =>
  new Promise((resolve) => {
    setImmediate(resolve)
  })

/** Runs `parent-process.mjs` until it has printed the pids, then kills only that process. */
async function leaveBehind(fixture: string): Promise<Pids> {
  const parent = spawn(process.execPath, [path.join(import.meta.dirname, 'parent-process.mjs'), dataDir, fixture], {
    stdio: ['ignore', 'pipe', 'inherit'],
  })
  const exited = new Promise((resolve) => {
    parent.once('exit', resolve)
  })
  let output = ''
  parent.stdout.on('data', (chunk: Buffer) => (output += chunk.toString()))
  await waitFor('the pids', () => output.includes('\n'), 120_000)
  parent.kill('SIGKILL')
  await exited
  return JSON.parse(output) as Pids
}

function startEndlessWriter(records: ChildRecords, events: Partial<ChildEvents>): Child {
  const link = { kind: 'stdio', command: 'yes', args: [], env: {}, cwd: null } as const
  const limits = { ...defaultLimits, ...short }
  const server = { ...stdioServer('yes'), link }
  return new Child(
    {
      server,
      link,
      records,
      resources: realPrograms(null).resources,
      mask: (text) => text,
      log: silentLog,
      clock: realClock,
      limits,
    },
    { output: () => undefined, drained: () => undefined, ended: () => undefined, ...events },
  )
}

describe('the processes of a server', () => {
  it('that write endlessly do not starve the event loop', async () => {
    const read = { bytes: 0, inTurn: 0, mostInTurn: 0 }
    const child = startEndlessWriter(new ChildRecords(dataDir), {
      output(chunk) {
        read.bytes += chunk.length
        read.inTurn += chunk.length
        read.mostInTurn = Math.max(read.mostInTurn, read.inTurn)
        // Simulate slow processing, during which the child writes more.
        for (const beganAt = performance.now(); performance.now() - beganAt < 1;);
      },
    })
    while (read.bytes < 8 * 1024 * 1024) {
      read.inTurn = 0
      await nextTurn()
    }
    await child.end(0)
    // Node alone would read 2 MiB per tick. One tick of the test may span several of the reader's.
    expect(read.mostInTurn).toBeLessThan(1024 * 1024)
  })

  it('are killed immediately if their record cannot be written', async () => {
    const reason = await new Promise((ended) => startEndlessWriter(new ChildRecords('/dev/null'), { ended }))
    expect(reason).toBe('was killed by SIGKILL')
  })

  it('run in their own group, are recorded while alive, and end on stop with all descendants', async () => {
    const test = await startUpstreams([stdioServer('leaking')], short, dataDir)
    await test.ready('leaking')
    const { server, grandchild } = pidsOf(await test.call('leaking', 'pids'))
    expect(childFiles()).toEqual([`${server}.json`])
    const record = readFileSync(path.join(dataDir, 'children', `${server}.json`), 'utf8')
    expect(JSON.parse(record)).toMatchObject({
      group: server,
      startTime: startTimeOf(server),
      server: 'leaking',
      command: process.execPath,
    })
    expect(record).not.toContain('leaking.mjs')
    expect(statSync(path.join(dataDir, 'children', `${server}.json`)).mode & 0o077).toBe(0)
    expect([isAlive(server), isAlive(grandchild)]).toEqual([true, true])
    await test.upstreams.stop()
    expect([isAlive(server), isAlive(grandchild)]).toEqual([false, false])
    expect(childFiles()).toEqual([])
  })

  it('exit without a signal when stdin closes', async () => {
    const test = await startUpstreams([stdioServer('echo')], { exitGraceMs: 10_000 }, dataDir)
    await test.ready('echo')
    const before = performance.now()
    await test.upstreams.stop()
    recordDuration(performance.now() - before, 5000)
    expect(test.log.lines.find((line) => line.event === 'upstream-process-exited')?.fields).toMatchObject({
      code: 0,
      signal: null,
    })
  })

  it('exit without a signal when stdin closes during the handshake', async () => {
    // The script never responds, and takes a moment to exit.
    const script = "console.error('here'); process.stdin.resume().on('end', () => setTimeout(() => undefined, 100))"
    const link = { kind: 'stdio', command: process.execPath, args: ['-e', script], env: {}, cwd: null } as const
    const test = await startUpstreams([{ ...stdioServer('silent'), link }], {}, dataDir)
    await waitFor('it to run', () => test.log.lines.some(({ event }) => event === 'upstream-stderr'))
    await test.upstreams.stop()
    const exits = test.log.lines.filter(({ event }) => event === 'upstream-process-exited')
    expect(exits).toMatchObject([{ fields: { code: 0, signal: null } }])
  })

  it('get SIGKILL if they ignore SIGTERM', async () => {
    const test = await startUpstreams([stdioServer('leaking', { LEAK_STUBBORN: '1' })], short, dataDir)
    await test.ready('leaking')
    const { server, grandchild } = pidsOf(await test.call('leaking', 'pids'))
    await test.upstreams.stop()
    expect([isAlive(server), isAlive(grandchild)]).toEqual([false, false])
    expect(test.log.lines.find((line) => line.event === 'upstream-process-exited')?.fields).toMatchObject({
      signal: 'SIGKILL',
    })
  })

  it('that outlive a dead server are terminated before its restart and delay no call', async () => {
    const test = await startUpstreams([stdioServer('leaking')], { ...short, drainMs: 100 }, dataDir)
    await test.ready('leaking')
    const { grandchild } = pidsOf(await test.call('leaking', 'pids'))
    const outcome = await test.call('leaking', 'die')
    expect(messageOf(outcome)).toBe('server leaking exited with code 7 during tools/call die')
    await waitFor('the restart', () => test.statuses.filter((status) => status.status === 'ready').length === 2)
    expect(isAlive(grandchild)).toBe(false)
    await test.upstreams.stop()
    expect(childFiles()).toEqual([])
  })

  it('are gone after a stop during their start', async () => {
    const test = await startUpstreams([stdioServer('leaking'), stdioServer('echo')], short, dataDir)
    await waitFor('both to start', () => startedBy(test) === 2)
    const groups = childFiles().map((name) => Number.parseInt(name, 10))
    expect(groups).toHaveLength(2)
    await test.upstreams.stop()
    expect(groups.filter(isGroupAlive)).toEqual([])
    expect(childFiles()).toEqual([])
  })

  it('are not started after a stop', async () => {
    const test = await startUpstreams([stdioServer('leaking'), stdioServer('echo')], short, dataDir)
    await test.upstreams.stop()
    const started = startedBy(test)
    for (let turn = 0; turn < 5; turn += 1) await nextTurn()
    expect(startedBy(test)).toBe(started)
  })

  it('start one per event loop tick, because each spawn blocks the thread', async () => {
    const names = ['echo', 'chatty', 'failing', 'leaking', 'slow']
    const test = await startUpstreams(
      names.map((name) => stdioServer(name)),
      short,
      dataDir,
    )
    const perTurn: number[] = []
    while (startedBy(test) < names.length) {
      const before = startedBy(test)
      await nextTurn()
      perTurn.push(startedBy(test) - before)
    }
    expect(Math.max(...perTurn)).toBe(1)
    await test.upstreams.stop()
  })

  it('leave no handle behind in this process', async () => {
    const count = () => process.getActiveResourcesInfo().filter((name) => /^(Pipe|Process)/.test(name))
    const before = count()
    const test = await startUpstreams([stdioServer('echo'), stdioServer('chatty'), stdioServer('failing')], {}, dataDir)
    await Promise.all(['echo', 'chatty', 'failing'].map((name) => test.ready(name)))
    const silent = test.call('failing', 'silent')
    expect(count().filter((name) => name === 'ProcessWrap')).toHaveLength(3)
    await test.upstreams.stop()
    expect((await silent).kind).toBe('unknown')
    expect(test.liveTimers()).toBe(0)
    await waitFor('the handles to be as before', () => count().length <= before.length, 2000)
  })
})

it('a group counts as alive when the open-file limit prevents checking it', async () => {
  const script = `import { openSync, writeSync } from 'node:fs'
    import { isGroupAlive } from '${path.resolve(import.meta.dirname, '../../../../../src/process/child/process-group.ts')}'
    try { for (;;) openSync('/dev/null', 'r') } catch (error) { if (error.code !== 'EMFILE') throw error }
    writeSync(1, String(isGroupAlive(process.pid)))`
  const node = [process.execPath, '--input-type=module', '-e', script]
  const leader = spawn('sh', ['-c', 'ulimit -n 128 && exec "$@"', 'sh', ...node], { detached: true })
  let output = ''
  leader.stdout.on('data', (chunk: Buffer) => (output += chunk.toString()))
  await new Promise((resolve) => {
    leader.once('close', resolve)
  })
  expect(output).toBe('true')
})

describe('the orphans of a killed node', () => {
  it('are terminated by its next start, even if they ignore SIGTERM and a closed stdin', async () => {
    const { server, grandchild } = await leaveBehind('leaking')
    expect([isAlive(server), isAlive(grandchild)]).toEqual([true, true])
    const test = await startUpstreams([], short, dataDir)
    expect([isAlive(server), isAlive(grandchild)]).toEqual([false, false])
    expect(childFiles()).toEqual([])
    expect(test.log.lines).toContainEqual({
      event: 'upstream-leftover',
      fields: { server: 'leaking', group: server, command: process.execPath },
    })
  })

  it('are terminated even if only descendants of a dead leader remain', async () => {
    const script = `require('node:child_process')
      .spawn(process.execPath, ['-e', 'setInterval(()=>{},1000)'], { stdio: 'ignore' })
      .once('spawn', function () { process.stdout.write(this.pid + '\\n') })
      setInterval(() => {}, 1000)`
    const leader = spawn(process.execPath, ['-e', script], { detached: true, stdio: ['ignore', 'pipe', 'ignore'] })
    const group = leader.pid ?? 0
    let output = ''
    leader.stdout.on('data', (chunk: Buffer) => (output += chunk.toString()))
    await waitFor('the descendant', () => output.includes('\n'))
    const descendant = Number(output)
    const records = new ChildRecords(dataDir)
    records.add({ group, server: 'x', command: 'node' })
    leader.kill('SIGKILL')
    await waitFor('the leader to be gone', () => startTimeOf(group) === null)
    expect(isAlive(descendant)).toBe(true)
    await records.reap({ log: silentLog, clock: realClock, limits: defaultLimits })
    expect(isAlive(descendant)).toBe(false)
    expect(childFiles()).toEqual([])
  })

  it('are not confused with a process that reuses the pid, or with one from before a reboot', async () => {
    const stranger = spawn(process.execPath, ['-e', 'setInterval(()=>{},1000)'], { detached: true, stdio: 'ignore' })
    const group = stranger.pid ?? 0
    try {
      const records = new ChildRecords(dataDir)
      const file = path.join(dataDir, 'children', `${group}.json`)
      for (const change of [{ startTime: '1' }, { startTime: null }, { bootId: 'another' }]) {
        records.add({ group, server: 'x', command: 'node' })
        const record = JSON.parse(readFileSync(file, 'utf8')) as ChildRecord
        writeFileSync(file, JSON.stringify({ ...record, ...change }))
        await records.reap({ log: silentLog, clock: realClock, limits: defaultLimits })
        expect(isAlive(group)).toBe(true)
        expect(existsSync(file)).toBe(false)
      }
    } finally {
      stranger.kill('SIGKILL')
    }
  })

  it('are not taken from damaged records, which are removed', async () => {
    mkdirSync(path.join(dataDir, 'children'))
    const damaged = ['', '{', '[]', '{"group":0,"server":"x","command":"y"}', '{"group":-1,"server":"x","command":"y"}']
    damaged.forEach((text, at) => writeFileSync(path.join(dataDir, 'children', `${at}.json`), text))
    writeFileSync(path.join(dataDir, 'children', '77.json.new'), '{"gro')
    await new ChildRecords(dataDir).reap({ log: silentLog, clock: realClock, limits: defaultLimits })
    expect(childFiles()).toEqual([])
  })
})
