import { appendFileSync, mkdtempSync, readdirSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { describe, expect, it, onTestFinished, vi } from 'vitest'
import { AuditLog } from '../../../../src/features/security/audit/audit-log.ts'
import { chained, genesis } from '../../../../src/features/security/audit/core/chain.ts'
import { AuditFiles } from '../../../../src/features/security/audit/files.ts'
import { AuditRecorder } from '../../../../src/features/security/audit/recorder.ts'
import { search } from '../../../../src/features/security/audit/search.ts'
import { auditState } from '../../../../src/features/security/audit/state.ts'
import { realClock } from '../../../../src/std/clock.ts'
import { realFiles } from '../../../../src/std/os/files.ts'
import { silentLog } from '../../../../src/std/log/log.ts'
import { Random } from '../../../../src/std/random.ts'
import { memoryState } from '../../../doubles/memory-state.ts'

const clock = { ...realClock, after: () => ({ cancel() {} }) }
const event = (n, principal = 'key:ci') =>
  ({ time: n, kind: 'call', principal, action: 'tools/call', target: `é\u2028"${n}`, outcome: 'ok' }) as const

function setup(settings = {}) {
  const dir = mkdtempSync(join(tmpdir(), 'quorate-audit-'))
  onTestFinished(() => rmSync(dir, { recursive: true }))
  const folder = join(dir, 'audit')
  const files = new AuditFiles(realFiles, folder)
  const state = memoryState(auditState).handle
  const config = () => ({ fileBytesMax: 2 ** 20, filesMax: 3, checkpointIntervalMs: 1000, ...settings })
  const start = () => new AuditLog({ node: 'n1', files, state, config, clock, random: new Random(1), log: silentLog })
  const log = start()
  const file = () => join(folder, readdirSync(folder).sort()[0])
  return {
    folder,
    files,
    state,
    file,
    start,
    log,
    recorder: new AuditRecorder({
      withoutDeclared: (_, given) => given,
      auditLog: log,
      config,
      clock,
      isEnabled: () => true,
      isWatching: () => true,
      onDenial() {},
    }),
    find: (filter = {}, before = Infinity, limit = 1000) =>
      search(files, { filter, before, limit }, new AbortController().signal, log.start),
    edit: (change) => writeFileSync(file(), change(readFileSync(file(), 'utf8').split(/(?<=\n)/)).join('')),
  }
}

async function write(log, from, to) {
  for (let n = from; n <= to; n++) log.record(event(n))
  await log.flush()
  await log.checkpoint()
}

function recomputed(count, forged) {
  let link = { ...genesis, line: '' }
  return Array.from(
    { length: count },
    (_, at) => (link = chained(link, 'n1', event(at + 1, at + 1 === forged ? 'x' : undefined))).line,
  )
}

describe('verification', () => {
  it.each([
    ['an edit', (lines) => lines.with(3, lines[3].replace('key:ci', 'key:xx')), 'altered', 4],
    ['a deleted record', (lines) => lines.toSpliced(3, 1), 'missing', 4],
    ['a deleted first record', (lines) => lines.slice(1), 'missing', 1],
    ['a duplicate', (lines) => lines.toSpliced(3, 0, lines[2]), 'altered', 4],
    ['garbage', (lines) => lines.with(9, 'x\n'), 'altered', 10],
    ['truncation', (lines) => lines.slice(0, 7), 'missing', 8],
    ['an emptied file', () => [], 'missing', 1],
    ['a recomputed chain', () => recomputed(10, 8), 'altered', 6],
  ])('finds %s, also after a restart and further records', async (_, change, status, seq) => {
    const { log, start, edit } = setup()
    await write(log, 1, 5)
    await write(log, 6, 10)
    expect(await log.verify()).toEqual({ status: 'ok', records: 10 })
    edit(change)
    expect(await log.verify()).toMatchObject({ status, seq })
    const restarted = start()
    await write(restarted, 11, 20)
    expect(await restarted.verify()).toMatchObject({ status, seq })
  })

  it('finds a well-formed record that somebody else appended', async () => {
    const { log, edit } = setup()
    await write(log, 1, 3)
    edit(() => recomputed(4, 4))
    expect(await log.verify()).toMatchObject({ status: 'altered', seq: 4 })
  })

  it('accepts the partial line of a crash', async () => {
    const { log, start, file } = setup()
    await write(log, 1, 3)
    appendFileSync(file(), '{"seq":4,"no')
    const restarted = start()
    await write(restarted, 4, 5)
    expect(await restarted.verify()).toEqual({ status: 'ok', records: 5 })
  })

  it('tells rotation from a deleted file', async () => {
    const { log, start, folder, file, find } = setup({ fileBytesMax: 1024 })
    await write(log, 1, 30)
    expect(readdirSync(folder)).toHaveLength(3)
    const kept = await find()
    expect(await start().verify()).toEqual({ status: 'ok', records: kept.length })
    rmSync(file())
    expect(await start().verify()).toMatchObject({ status: 'missing', seq: kept.at(-1)?.seq })
  })

  it.each([
    ['nothing', 'ok', null],
    ['the oldest file', 'missing', 0],
    ['a middle file', 'missing', 1],
  ])('after a rotation without a quorum and a restart with %s deleted, reports %s', async (_, status, deleted) => {
    const { log, start, state, files } = setup({ fileBytesMax: 1024 })
    await write(log, 1, 3)
    const noQuorum = vi.spyOn(state, 'propose').mockRejectedValue(new Error('no quorum'))
    await expect(write(log, 4, 60)).rejects.toThrow('no quorum')
    const kept = await files.list()
    expect(kept).toHaveLength(3)
    if (deleted !== null) await files.remove(kept[deleted])
    const restarted = start()
    expect(await restarted.verify()).toMatchObject({ status })
    noQuorum.mockRestore()
    await restarted.checkpoint()
    expect(await start().verify()).toMatchObject({ status })
    expect(state.tables.chains.get('n1').start).toEqual(deleted === null ? kept[0] : genesis)
  })

  it('does not take a shortened and renamed oldest file for a rotation', async () => {
    const { log, start, files, file } = setup({ fileBytesMax: 1024 })
    await write(log, 1, 30)
    const [first, ...rest] = readFileSync(file(), 'utf8').split(/(?<=\n)/)
    rmSync(file())
    await files.append(JSON.parse(first), rest.join(''))
    expect(await start().verify()).toMatchObject({ status: 'missing', seq: JSON.parse(first).seq })
  })

  it('finds a foreign file beyond the head while the log keeps growing', async () => {
    const { log, files } = setup()
    await write(log, 1, 3)
    const ahead = { ...genesis, seq: 1000 }
    await files.append(ahead, chained(ahead, 'n1', event(1)).line)
    const list = files.list.bind(files)
    vi.spyOn(files, 'list').mockImplementationOnce(() => {
      log.record(event(4))
      return list()
    })
    expect(await log.verify()).toMatchObject({ status: 'altered', seq: 1001 })
  })

  it('does not list records from before the verified range', async () => {
    const { log, files, find } = setup({ fileBytesMax: 1024 })
    await write(log, 1, 30)
    await files.append(genesis, recomputed(1, 1).join(''))
    expect(await find({ principal: 'x' })).toEqual([])
  })

  it('accepts a rotation that a restarted node replays after opening its log', async () => {
    const { log, start, state } = setup({ fileBytesMax: 1024 })
    await write(log, 1, 3)
    const outdated = state.tables.chains.get('n1')
    await write(log, 4, 30)
    const lagging = vi.spyOn(state.tables.chains, 'get').mockReturnValue(outdated)
    const restarted = start()
    await restarted.flush()
    lagging.mockRestore()
    expect(await restarted.verify()).toMatchObject({ status: 'ok' })
  })

  it('bounds the checkpoints and keeps them spread', () => {
    const state = memoryState(auditState)
    for (let seq = 1; seq <= 1000; seq++)
      state.apply('checkpoint', { node: 'n1', start: genesis, head: { seq, hash: '' } })
    const seqs = state.tables.chains.get('n1').checkpoints.map(({ seq }) => seq)
    expect([seqs.length, seqs.at(-1)]).toEqual([64, 1000])
    expect(Math.max(...seqs.map((seq, at) => seq - (seqs[at - 1] ?? 0)))).toBeLessThan(40)
  })
})

it('searches across files by pattern, time and position', async () => {
  const { log, find } = setup({ fileBytesMax: 1024, filesMax: 100 })
  await write(log, 1, 30)
  expect((await find({ target: 'é*"2*', to: 22 })).map(({ seq }) => seq)).toEqual([22, 21, 20, 2])
  expect((await find({ from: 5 }, 8)).map(({ seq }) => seq)).toEqual([7, 6, 5])
})

it('blocks calls while the log cannot be written, and loses nothing', async () => {
  const { log, folder, recorder } = setup({ onFailure: 'block' })
  await write(log, 1, 2)
  renameSync(folder, `${folder}.away`)
  writeFileSync(folder, '')
  log.record(event(3))
  await log.flush()
  expect(recorder.refuseIfUnrecordable({})).toMatchObject({ code: 'overloaded' })
  rmSync(folder)
  renameSync(`${folder}.away`, folder)
  expect(await log.verify()).toEqual({ status: 'ok', records: 3 })
  expect(recorder.refuseIfUnrecordable({})).toBeNull()
})

describe('a folder that cannot be written', () => {
  function breakFolder(folder) {
    renameSync(folder, `${folder}.away`)
    writeFileSync(folder, '')
    return () => {
      rmSync(folder)
      renameSync(`${folder}.away`, folder)
    }
  }

  it('is noticed before any record is written, and so is its repair', async () => {
    const { log, start, folder } = setup()
    await write(log, 1, 2)
    const repair = breakFolder(folder)
    for (const each of [log, start()]) {
      await each.check()
      expect(each.isFailing).toBe(true)
      await expect(each.verify()).rejects.toThrow('cannot write the audit log')
    }
    repair()
    await log.check()
    expect(log.isFailing).toBe(false)
    expect(await log.verify()).toEqual({ status: 'ok', records: 2 })
  })

  it('leaves one gap record for what a crash and a stop lost', async () => {
    const { log, start, folder, find } = setup()
    await write(log, 1, 2)
    const repair = breakFolder(folder)
    for (const n of [3, 4]) log.record(event(n))
    await log.flush()
    const second = start()
    second.record(event(5))
    await second.stop()
    repair()
    expect(await start().verify()).toMatchObject({ status: 'ok', records: 3, lost: 3 })
    expect(await start().verify()).toMatchObject({ status: 'ok', records: 3, lost: 3 })
    expect(await find({ kind: 'gap' })).toMatchObject([{ action: 'audit.drop', count: 3 }])
  })

  it('leaves no gap record if the queue is written after all', async () => {
    const { log, start, folder } = setup()
    await write(log, 1, 2)
    const repair = breakFolder(folder)
    log.record(event(3))
    await log.flush()
    repair()
    await log.stop()
    expect(await start().verify()).toEqual({ status: 'ok', records: 3 })
  })
})

it('blocks the first call after the folder breaks', async () => {
  const { folder, recorder } = setup({ onFailure: 'block' })
  writeFileSync(folder, '')
  expect(await recorder.refuseIfUnrecordable({})).toMatchObject({ code: 'overloaded' })
})

it('summarizes a flood of failed authentications', async () => {
  const { log, recorder, find } = setup()
  for (let n = 0; n < 1000; n++)
    recorder.denied({ principal: null }, 'authenticate', 'GET /v1/status', 'unauthenticated')
  recorder.summarize()
  await log.flush()
  expect(await find({}, Infinity, 1)).toMatchObject([{ seq: 301, kind: 'gap', count: 700 }])
})

it('masks the arguments that it was asked to record', async () => {
  const { log, recorder, find } = setup({ arguments: true })
  const call = { server: 's', method: 'tools/call', params: '{"arguments":{"city":"Oslo","db":{"password":"p"}}}' }
  recorder.callEnded({
    call,
    tool: 't',
    outcome: { kind: 'result', result: '{"isError":true}' },
    durationMs: 1,
    node: 'n1',
  })
  await log.flush()
  expect(await find()).toMatchObject([
    { outcome: 'error', arguments: '{"city":"Oslo","db":{"password":"[redacted]"}}' },
  ])
})

it('limits the records of clients that are refused with 403 before they have a role', async () => {
  const { log, recorder, find } = setup()
  for (let n = 0; n < 310; n++) recorder.denied({ principal: null }, 'authenticate', 'POST /mcp', 'denied')
  recorder.summarize()
  await log.flush()
  expect(log.counters.written).toBe(301)
  expect(JSON.stringify(await find({}, Infinity, 1))).toContain('"count":10')
})
