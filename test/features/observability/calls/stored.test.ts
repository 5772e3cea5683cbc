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
import { realFiles } from '../../../../src/std/files.ts'
import { silentLog as log } from '../../../../src/std/log/log.ts'
import { Random } from '../../../../src/std/random.ts'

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
  const list = (owner, query = {}) =>
    search.share({ reader: { principal: owner, owner, others: 'nothing', isAdmin: false }, limit: 1000, ...query }, {})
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
