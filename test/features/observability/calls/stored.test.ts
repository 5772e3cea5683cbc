import { appendFileSync, mkdtempSync, readdirSync, rmSync, statSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, it, onTestFinished } from 'vitest'
import { callsSection } from '../../../../src/config/sections/calls.ts'
import { RecentCalls } from '../../../../src/features/observability/calls/recent-calls.ts'
import { CallStore } from '../../../../src/features/observability/calls/stored/call-store.ts'
import { failureLimits } from '../../../../src/features/observability/calls/stored/failure-files.ts'
import { CallSearch } from '../../../../src/features/observability/calls/stored/search.ts'
import { chained, genesis } from '../../../../src/features/security/audit/core/chain.ts'
import { AuditFiles } from '../../../../src/features/security/audit/files.ts'
import { realClock as clock } from '../../../../src/std/clock.ts'
import { realFiles } from '../../../../src/std/os/files.ts'
import { silentLog as log } from '../../../../src/std/log/log.ts'
import { Random } from '../../../../src/std/random.ts'
import { quoteRemover } from '../../../../src/features/observability/calls/stored/quotes.ts'

const earlier = Date.now() - 3_600_000

function newFolder() {
  const folder = mkdtempSync(join(tmpdir(), 'quorate-calls-'))
  onTestFinished(() => rmSync(folder, { recursive: true }))
  return folder
}

function start(folder, files = realFiles) {
  const config = callsSection.parse({})
  const store = new CallStore(config, { files, folder, hasEarlier: false, clock, random: new Random(1), log })
  onTestFinished(() => store.stop())
  const auditFiles = new AuditFiles(files, join(folder, 'audit'))
  const recent = new RecentCalls(config, { hasEarlier: true, clock })
  const auditLog = { start: genesis, queued: [] }
  const search = new CallSearch({ node: 'n1', generation: 1, recent, store, auditLog, auditFiles, clock, log })
  const list = (owner, query = {}, signal = {}) =>
    search.share(
      { reader: { principal: owner, owner, others: 'nothing', isAdmin: false }, limit: 1000, ...query },
      signal,
    )
  const fail = (owner, number, outcome = 'error') =>
    store.addFailure({
      id: `n1.1.${number}`,
      time: earlier + number,
      principal: owner,
      owner,
      server: 'a',
      method: 'tools/call',
      name: 't',
      outcome,
      error: 'x'.repeat(2000),
    })
  return { store, auditFiles, list, fail }
}

it("bounds a flood, which displaces neither another person's failures nor another outcome", async () => {
  const folder = newFolder()
  const { store, fail } = start(folder)
  fail('ada', 0)
  fail('bob', 1, 'denied')
  for (let number = 2; number < 3000; number++) {
    fail('bob', number)
    if (number === 2500) await store.flush()
  }
  fail('ada', 3000)
  await store.stop()
  const bytes = readdirSync(folder).reduce((sum, name) => sum + statSync(join(folder, name)).size, 0)
  expect(bytes).toBeLessThan(failureLimits.seriesBytes + 10_000)
  const { list } = start(folder)
  expect(await list('ada')).toMatchObject({ calls: { length: 2 }, gaps: [] })
  expect(await list('bob', { outcome: 'denied' })).toMatchObject({ calls: { length: 1 }, gaps: [] })
  expect((await list('bob')).gaps).toEqual([{ reason: 'failures-dropped', from: earlier + 2, to: earlier + 2500 }])
  expect(await list('bob', { from: earlier + 2501 })).toMatchObject({ calls: { length: 499 }, gaps: [] })
})

it('continues after a torn line, and after a full disk', async () => {
  const folder = newFolder()
  let isFull = false
  const open = (...args) => (isFull ? Promise.reject(new Error('full')) : realFiles.open(...args))
  const { store, fail, list } = start(folder, { ...realFiles, open })
  fail('ada', 1)
  await store.flush()
  appendFileSync(
    join(
      folder,
      readdirSync(folder).find((name) => name.startsWith('ada')),
    ),
    '\n{"id":"n1',
  )
  isFull = true
  fail('ada', 2)
  await store.flush()
  expect(await list('ada')).toMatchObject({ calls: { length: 2 }, gaps: [] })
  isFull = false
  await store.stop()
  expect(await start(folder).list('ada')).toMatchObject({ calls: { length: 2 }, gaps: [] })
})

it('finds each audit record once in a growing file of many blocks, although the clock was set back', async () => {
  const { auditFiles, list } = start(newFolder())
  let head = genesis
  for (const [caller, count] of [
    ['ada', 3000],
    ['bob', 5],
  ]) {
    expect((await list('bob')).calls).toEqual([])
    const lines = Array.from({ length: count }, (_, index) => {
      const event = { time: earlier + (index % 1100), kind: 'call', principal: caller, caller, action: 'tools/call' }
      const call = { server: 'a', target: 'a__t', outcome: 'ok', call: `n1.1.${head.seq}` }
      head = chained(head, 'n1', { ...event, ...call, arguments: 'é'.repeat(index % 400) })
      return head.line
    })
    await auditFiles.append(genesis, lines.join(''))
    const keys = []
    for (let hasMore = true; hasMore;) {
      const page = await list(caller, { limit: 400, after: keys.at(-1) })
      keys.push(...page.calls.map(({ key }) => key))
      hasMore = page.hasMore
    }
    expect([keys.length, new Set(keys).size]).toEqual([count, count])
  }
})

it('keeps the failures of a quiet caller when many others fill the store', async () => {
  const limits = { ...failureLimits }
  onTestFinished(() => void Object.assign(failureLimits, limits))
  Object.assign(failureLimits, { fileBytes: 16_384, totalBytes: 200_000 })
  const folder = newFolder()
  const { store, fail } = start(folder)
  fail('ada', 0)
  for (let number = 1; number <= 200; number++) fail(`bot${number % 10}`, number)
  await store.stop()
  const files = readdirSync(folder).filter((name) => name.endsWith('.jsonl'))
  expect(files.reduce((sum, name) => sum + statSync(join(folder, name)).size, 0)).toBeLessThanOrEqual(200_000)
  const { list } = start(folder)
  expect(await list('ada')).toMatchObject({ calls: { length: 1 }, gaps: [] })
  expect((await list('bot1')).gaps).toMatchObject([{ reason: 'failures-dropped' }])
})

it('says that a search was cut short, and tells only its owner of a file that cannot be read', async () => {
  const readFile = (path) => (path.endsWith('.jsonl') ? Promise.reject(new Error('I/O')) : realFiles.readFile(path))
  const { store, fail, list } = start(newFolder(), { ...realFiles, readFile })
  fail('ada', 1)
  await store.flush()
  expect((await list('ada', {}, { aborted: true })).gaps).toMatchObject([{ reason: 'timed-out' }])
  expect((await list('ada')).gaps).toMatchObject([{ reason: 'storage-failed' }])
  expect((await list('bob')).gaps).toEqual([])
})

it.each([
  [{ pin: 4711 }, 'pin 4711 is wrong', 'pin [omitted] is wrong'],
  [{ to: [{ mail: 'Ann@corp.example' }] }, 'no mailbox ann@corp.example', 'no mailbox [omitted]'],
  [{ sql: 'select salary from staff' }, 'no such column: salary', 'no such column: [omitted]'],
  [{ name: 'Jo Müller' }, 'GET /u/Jo%20M%C3%BCller: 404', 'GET /u/[omitted]: 404'],
  [{ name: 'Jo\nMüller' }, String.raw`got "Jo\nM\u00fcller"`, 'got "[omitted]"'],
  [{ id: 'abcdefghijklmnopqrstuvwxyz' }, "got 'abcdefghi...rstuvwxyz'", "got '[omitted]'"],
  [{ name: '张伟' }, '找不到张伟', '找不到[omitted]'],
  [{ text: 'the bill is due' }, 'the period is closed', 'the period is closed'],
  [{ name: 'crm__find' }, 'crm__find failed', 'crm__find failed'],
  [{ text: 'x'.repeat(200_000) }, 'permission denied: plan.txt', 'permission denied: [omitted]'],
])('omits the words of arguments from an error (%#)', (given, error, stored) => {
  expect(quoteRemover(JSON.stringify(given), 'crm find')(error)).toBe(stored)
})
