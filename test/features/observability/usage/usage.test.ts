import { mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { describe, expect, it, onTestFinished } from 'vitest'
import { coverageOf } from '../../../../src/features/observability/usage/core/coverage.ts'
import { cellsMax, dayMs, dayOf, DaySums } from '../../../../src/features/observability/usage/core/sums.ts'
import { countUsage } from '../../../../src/features/observability/usage/counting.ts'
import { UsageFiles } from '../../../../src/features/observability/usage/files.ts'
import { usageState } from '../../../../src/features/observability/usage/state.ts'
import { UsageStore } from '../../../../src/features/observability/usage/store.ts'
import { OperatingError } from '../../../../src/model/operating-error.ts'
import { usageCsv } from '../../../../src/features/observability/usage/report.ts'
import { realFiles } from '../../../../src/std/os/files.ts'
import { silentLog } from '../../../../src/std/log/log.ts'
import { Random } from '../../../../src/std/random.ts'
import { memoryState } from '../../../doubles/memory-state.ts'

const one = { calls: 1, failures: 0, durationMs: 1.4, resultBytes: 2 ** 40 }
const first = dayOf(Date.parse('2030-01-30'))

function setup(options = {}) {
  const dir = mkdtempSync(join(tmpdir(), 'quorate-usage-'))
  onTestFinished(() => rmSync(dir, { recursive: true }))
  const folder = join(dir, 'usage')
  const world = { day: first, isBroken: false }
  const clock = { now: () => world.day * dayMs, monotonic: () => 0, after: () => ({ cancel() {} }) }
  const open = (...given) => (world.isBroken ? Promise.reject(new Error('EIO')) : realFiles.open(...given))
  const ports = { state: memoryState(usageState).handle, clock, random: new Random(1), log: silentLog }
  const start = () =>
    new UsageStore({
      node: 'n1',
      files: new UsageFiles({ ...realFiles, open }, folder),
      hadState: false,
      isDiskFull: () => false,
      ...ports,
      ...options,
    })
  return { folder, world, start }
}

const share = (store, query = {}) => store.share({ by: 'principal', firstDay: 0, lastDay: 1e6, ...query })
const calls = async (store, query) =>
  Object.fromEntries((await share(store, query)).rows.map(([key, sums]) => [key, sums.calls]))

describe('the store', () => {
  it('adds to a day after a restart, and changes no sum', async () => {
    const { start } = setup()
    const store = start()
    for (let n = 0; n < 3; n++) store.add('k1 key:ann b', 'a é\n"x', one)
    const { rows } = await share(store)
    expect(rows).toEqual([['key:ann b', { calls: 3, failures: 0, durationMs: 4, resultBytes: 3 * 2 ** 40 }]])
    await store.stop()
    const next = start()
    expect((await share(next)).rows).toEqual(rows)
    next.add('k2 key:ann b', 'a', one)
    expect(await calls(next)).toEqual({ 'key:ann b': 4 })
    await next.stop()
    expect(await calls(start(), { by: 'server' })).toEqual({ a: 4 })
    expect(await calls(start(), { owner: 'k2' })).toEqual({ 'key:ann b': 1 })
  })

  it('keeps the sums while the disk fails, also past midnight', async () => {
    const { start, world } = setup()
    const store = start()
    await store.save()
    world.isBroken = true
    for (; world.day < first + 3; world.day++) {
      store.add('k key:a', 'a t', one)
      await store.save()
    }
    expect(await calls(store)).toEqual({ 'key:a': 3 })
    world.isBroken = false
    await store.stop()
    expect((await share(start())).days.map(([day]) => day - first)).toEqual([0, 1, 2])
  })

  it('deletes a day after 400 days, and the names with their last day', async () => {
    const { start, world, folder } = setup()
    const store = start()
    for (const offset of [0, 2, 3, 402]) {
      world.day = first + offset
      store.add('k key:a', 'a t', one)
      await store.save()
    }
    expect(readdirSync(folder).filter((name) => name.startsWith('2030'))).toEqual(['2030-02-02.sums', '2030-02.names'])
  })

  it.each(['2030-01-31.sums', '2030-01.names'])('keeps reporting the damage of %s, and counts on', async (name) => {
    const { start, world, folder } = setup()
    const store = start()
    store.add('k key:a', 'a t', one)
    world.day += 1
    store.add('k key:a', 'a t', one)
    await store.stop()
    writeFileSync(join(folder, name), 'rot')
    const next = start()
    expect((await share(next)).isWhole).toBe(false)
    next.add('j key:b', 'b t', one)
    await next.stop()
    expect((await share(start())).isWhole).toBe(false)
    expect(await calls(start())).toEqual({ 'key:b': 1, ...(name.endsWith('sums') && { 'key:a': 1 }) })
  })

  it('condenses old days to free space, and keeps the sums by principal, server and tool', async () => {
    const { start, world } = setup({ bytesMax: 0 })
    const store = start()
    const random = new Random(1)
    for (world.day of [first, first + 40]) {
      for (let n = 0; n < 400; n++)
        store.add(`k${n % 20} key:${n % 20}`, `s${n % 2} t${Math.floor(n / 20)}`, {
          ...one,
          resultBytes: random.below(999),
        })
      await store.save()
    }
    for (const [by, rows] of Object.entries({ principal: 20, server: 2, tool: 40 })) {
      expect(Object.values(await calls(store, { by }))).toEqual(Array(rows).fill(800 / rows))
      expect(await share(store, { by, listsUsed: true })).toMatchObject({ isCondensed: false })
    }
    expect(await calls(store, { owner: 'k1' })).toEqual({ 'key:1': 40 })
    expect(await calls(store, { owner: 'k1', by: 'server' })).toEqual({ s1: 20, '(other)': 20 })
    expect(await calls(store, { server: 's1' })).toMatchObject({ 'key:1': 20, '(other)': 200 })
    for (const query of [{ owner: 'k1', by: 'tool' }, { server: 's1' }, { server: 's1', owner: 'k1' }])
      expect((await share(store, query)).isCondensed).toBe(true)
    expect((await share(store, { owner: 'k1', by: 'tool', listsUsed: true })).used.servers).toEqual(['s1'])
  })
})

it('bounds the cells of a day without losing a call', () => {
  const day = new DaySums()
  for (let n = 0; n < cellsMax; n++) day.add(`k${n} key:${n}`, `s t${n}`, one)
  const totals = { users: 0, targets: 0 }
  day.visit((user, target, sums) => {
    if (user) totals.users += sums.calls
    if (target) totals.targets += sums.calls
  })
  expect(totals).toEqual({ users: cellsMax, targets: cellsMax })
  expect(day.size).toBeLessThanOrEqual(cellsMax + 2)
})

it('names a node that was upgraded days later, and a lost disk, only for the days that they concern', () => {
  const began = (day, isLate) => ({ origin: { createdAt: day * dayMs + 5, isLate }, isWhole: true })
  const shares = new Map(
    Object.entries({ n1: began(10, true), n2: began(10, true), late: began(12, true), new: began(15, false) }),
  )
  const disks = [{ node: 'new', createdAt: 11 * dayMs, firstDay: 11, lastDay: 14 }]
  const missing = (firstDay) =>
    coverageOf({ firstDay, lastDay: 20 }, [...shares.keys(), 'old'], shares, disks).missingNodes
  expect([0, 13, 15].map(missing)).toEqual([['late', 'new', 'old'], ['new', 'old'], ['old']])
})

describe('counting', () => {
  const result = (text) => ({ kind: 'result', result: text })
  const unsent = { kind: 'not-sent', error: new OperatingError('server-unavailable', 'down') }
  const drained = { kind: 'rejected', error: new OperatingError('draining', 'drained', { retry: 'elsewhere' }) }
  const unknown = { kind: 'error', error: '{"code":-32602}' }
  it.each([
    ['bytes, not characters', {}, result('{"a":"é"}'), ['a t', 0, 10]],
    ['a server that is down', {}, unsent, ['a t', 1, 0]],
    ['a server whose node is drained', {}, drained, ['a t', 1, 0]],
    ['no step that waits for a drain', { context: { principal: null, workflow: {} } }, drained, null],
    ['a client that left', {}, { kind: 'left' }, ['a t', 0, 0]],
    ['an invented tool', { tool: 'x' }, unknown, ['a (other)', 1, 0]],
    ['the fallback that answered', { answeredBy: 'b' }, result('{}'), ['b t', 0, 2]],
    ['no round that asks for input', {}, result('{"resultType":"input_required"}'), null],
    ['no round that asks for an upload', {}, result('{"resultType":"upload_required","requestState":"s"}'), null],
    ['no approved call that will be sent again', { approval: 'id' }, unsent, null],
    ['no step that will be sent again', { context: { principal: null, workflow: {} } }, unsent, null],
    ['no server that a search for a resource has passed', { isProbe: true }, unknown, null],
    ['no list', { method: 'tools/list' }, result('{}'), null],
  ])('counts %s', async (_, fields, outcome, expected) => {
    let counted = null
    const store = { add: (_user, target, sums) => (counted = [target, sums.failures, sums.resultBytes]) }
    const all = { server: 'a', method: 'tools/call', tool: 't', ...fields }
    await countUsage({ store, isListed: ({ tool }) => tool === 't', clock: { monotonic: () => 0 } })(
      async () => outcome,
    )(all, all, all)
    expect(counted).toEqual(expected)
  })
})

it('keeps names as text in CSV', () => {
  const rows = ['=1+1', ' @x', '-a__b', 'a,"b"\n=c', 'a__b'].map((key) => ({
    ...one,
    key,
    durationMs: 1,
    resultBytes: 2,
  }))
  expect(usageCsv('tool', rows).split('\n')).toEqual([
    'tool,calls,failures,durationMs,resultBytes',
    ...[`"'=1+1"`, `"' @x"`, `"'-a__b"`, '"a,""b"" =c"', 'a__b'].map((cell) => `${cell},1,0,1,2`),
    '',
  ])
})

it.each(['Ada;=1+1;', 'Ada; +1;@x', 'Ada;"=1+1";', 'Ada;\t-1'])(
  'has no formula in %j where a semicolon separates cells',
  (name) => {
    const cells = usageCsv('principal', [{ ...one, key: 'jwt:a' }], { 'jwt:a': name }).split(';')
    expect(cells.filter((cell) => /^[\s"]*[=+@-]/.test(cell))).toEqual([])
  },
)
