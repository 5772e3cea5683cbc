/**
 * Measures searches for calls among a million audit records of 50 people on one node: their time, and the longest stall
 * of the event loop, by which they would delay a call. The files are in the page cache.
 *
 *   npm run bench -- call-search --records 1000000 --hours 160
 */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { monitorEventLoopDelay } from 'node:perf_hooks'
import { setTimeout as sleep } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import { callsSection } from '../../src/config/sections/calls.ts'
import { RecentCalls } from '../../src/features/observability/calls/recent-calls.ts'
import type { Reader, ShareQuery } from '../../src/features/observability/calls/share.ts'
import { CallStore } from '../../src/features/observability/calls/stored/call-store.ts'
import { CallSearch } from '../../src/features/observability/calls/stored/search.ts'
import { chained, genesis } from '../../src/features/security/audit/core/chain.ts'
import { AuditFiles } from '../../src/features/security/audit/files.ts'
import { credentialKey } from '../../src/model/identity/caller.ts'
import type { NodeId } from '../../src/model/ids.ts'
import { realClock as clock } from '../../src/std/clock.ts'
import { realFiles } from '../../src/std/os/files.ts'
import { silentLog as log } from '../../src/std/log/log.ts'
import { Random } from '../../src/std/random.ts'

const { values } = parseArgs({
  options: { records: { type: 'string', default: '1000000' }, hours: { type: 'string', default: '160' } },
})
const hourMs = 3_600_000
const count = Number(values.records)
const spanMs = Number(values.hours) * hourMs
const start = clock.now() - spanMs
const folder = mkdtempSync(path.join(tmpdir(), 'quorate-call-search-'))
const auditFiles = new AuditFiles(realFiles, path.join(folder, 'audit'))

function readerOf(person: number): Reader {
  const id = `key:person-${person}`
  return { principal: id, owner: credentialKey({ id, roles: [] }), others: 'nothing', isAdmin: false }
}

async function fill(): Promise<void> {
  const people = Array.from({ length: 50 }, (_, person) => readerOf(person))
  for (let head = genesis; head.seq < count;) {
    const file = head
    let text = ''
    while (head.seq < count && text.length < 2 ** 24) {
      const { principal, owner } = people[head.seq % people.length] as Reader
      const call = `n1.1.${head.seq}`
      const next = chained(head, 'n1', {
        time: Math.round(start + (spanMs * head.seq) / count),
        kind: 'call',
        principal,
        address: '127.0.0.1',
        action: 'tools/call',
        target: 'files__read_file',
        server: 'files',
        replica: 'n2',
        outcome: 'ok',
        durationMs: 12,
        traceId: call,
        call,
        client: 'editor 1.2.3',
        caller: owner ?? undefined,
      })
      text += next.line
      head = next
    }
    await auditFiles.append(file, text)
  }
}

const config = callsSection.parse({})
const store = new CallStore(config, {
  files: realFiles,
  folder: path.join(folder, 'calls'),
  hasEarlier: false,
  clock,
  random: new Random(1),
  log,
})
const recent = new RecentCalls(config, {
  hasEarlier: true,
  hasRunSecrets: () => false,
  hasWriteOnlyArgument: () => false,
  writeOnlyValues: () => [],
  onFailure: () => undefined,
  capture: () => undefined,
  clock,
})

async function measure(title: string, query: Omit<ShareQuery, 'limit'>): Promise<void> {
  const auditLog = { start: genesis, queued: [] }
  const search = new CallSearch({
    node: 'n1' as NodeId,
    generation: 2,
    recent,
    store,
    auditLog,
    auditFiles,
    clock,
    log,
  })
  for (const round of ['first', 'repeated']) {
    const stalls = monitorEventLoopDelay({ resolution: 1 })
    stalls.enable()
    await sleep(5)
    const startedAt = clock.monotonic()
    const { calls, gaps } = await search.share({ ...query, limit: 1000 }, new AbortController().signal)
    const tookMs = clock.monotonic() - startedAt
    await sleep(5)
    stalls.disable()
    const found = `${calls.length} calls and ${gaps?.length} gaps`
    console.log(
      `${title}, ${round}: ${found} in ${tookMs.toFixed(0)} ms; longest stall ${(stalls.max / 1e6).toFixed(0)} ms`,
    )
  }
}

try {
  await fill()
  const from = start + (spanMs - hourMs) / 2
  await measure('one person in one hour', { reader: readerOf(7), from, to: from + hourMs })
  await measure('a person without calls, in all records', { reader: readerOf(50) })
} finally {
  await store.stop()
  rmSync(folder, { recursive: true })
}
