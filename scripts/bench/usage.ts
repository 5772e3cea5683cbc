/**
 * Measures usage on one node with 2,000 users and 5,000 tools: the CPU that counting adds to a call, the size of the
 * folder after 400 days, and the CPU of a query over all of them.
 *
 *   npm run bench -- usage --active 1000 --tools 8 --days 400
 *
 * On every day, `active` of the users each call `tools` different tools. Popular tools are chosen more often.
 */
import { mkdtempSync, readdirSync, rmSync, statSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { parseArgs } from 'node:util'
import { dayMs, dayOf, DaySums, keptDays } from '../../src/features/observability/usage/core/sums.ts'
import { countUsage } from '../../src/features/observability/usage/counting.ts'
import { UsageFiles } from '../../src/features/observability/usage/files.ts'
import { UsageStore } from '../../src/features/observability/usage/store.ts'
import { credentialKey } from '../../src/model/identity/caller.ts'
import { realClock } from '../../src/std/clock.ts'
import { realFiles } from '../../src/std/os/files.ts'
import { silentLog } from '../../src/std/log/log.ts'
import { Random } from '../../src/std/random.ts'

const { values } = parseArgs({
  options: {
    active: { type: 'string', default: '1000' },
    tools: { type: 'string', default: '8' },
    days: { type: 'string', default: String(keptDays) },
  },
})
const random = new Random(1)
const uniform = (): number => random.below(2 ** 30) / 2 ** 30
/** Every order of magnitude is as likely. */
const spread = (min: number, max: number): number => min * (max / min) ** uniform()
const principals = Array.from({ length: 2000 }, () => ({ id: `jwt:${random.uuid()}`, roles: [] }))
const users = principals.map((principal) => `${credentialKey(principal)} ${principal.id}`)
const tools = Array.from({ length: 5000 }, (_, at) => [`server-${at % 250}`, `tool_${random.bytes(6).toString('hex')}`])
const targets = tools.map((tool) => tool.join(' '))
const anyTool = (): number => Math.floor(tools.length * uniform() ** 3)

const folder = mkdtempSync(path.join(tmpdir(), 'quorate-usage-'))
let day = dayOf(Date.now())
const clock = { ...realClock, now: () => day * dayMs + (Date.now() % dayMs), after: () => ({ cancel() {} }) }
const files = new UsageFiles(realFiles, folder)
const store = new UsageStore({
  node: 'n1',
  files,
  state: { isEnabled: false, watch: () => undefined } as never,
  hadState: false,
  isDiskFull: () => false,
  clock,
  random,
  log: silentLog,
})

async function cpuMs(work: () => Promise<unknown>): Promise<number> {
  const before = process.cpuUsage()
  await work()
  const { user, system } = process.cpuUsage(before)
  return (user + system) / 1000
}

const outcome = { kind: 'result', result: JSON.stringify({ content: [{ type: 'text', text: 'x'.repeat(100) }] }) }
const bare = (): Promise<never> => Promise.resolve(outcome as never)
const counted = countUsage({ store, isListed: () => true, clock })(bare)
const calls = Array.from({ length: 8000 }, (_, at) => {
  const [server, tool] = tools[anyTool()] ?? []
  return { server, tool, method: 'tools/call', startedAt: 0, context: { principal: principals[at % 1000] } } as never
})
const microsOf = async (receive: typeof counted): Promise<number> => {
  const ms = await cpuMs(async () => {
    for (let round = 0; round < 25; round++) for (const call of calls) await receive(call, call, call)
  })
  return (ms * 1000) / (25 * calls.length)
}
await microsOf(counted)
console.log(`counting: ${((await microsOf(counted)) - (await microsOf(bare))).toFixed(2)} µs of CPU for a call`)

let saveMs = 0
for (let left = Number(values.days); left > 0; left--) {
  day += 1
  const start = random.below(users.length)
  for (let user = 0; user < Number(values.active); user++)
    for (let n = 0; n < Number(values.tools); n++) {
      const count = Math.floor(spread(1, 30))
      store.add(users[(start + user) % users.length] ?? '', targets[anyTool()] ?? '', {
        calls: count,
        failures: random.below(10) === 0 ? 1 : 0,
        durationMs: count * spread(10, 3000),
        resultBytes: Math.floor(count * spread(100, 50_000)),
      })
    }
  await store.save()
}
for (let round = 0; round < 5; round++) {
  store.add(users[0] ?? '', targets[0] ?? '', { calls: 1, failures: 0, durationMs: 1, resultBytes: 1 })
  saveMs += (await cpuMs(() => store.save())) / 5
}
const stats = readdirSync(folder).map((name) => statSync(path.join(folder, name)))
const mebibytes = (sizes: number[]): string => (sizes.reduce((sum, size) => sum + size) / 2 ** 20).toFixed(1)
console.log(
  `size: ${mebibytes(stats.map(({ size }) => size))} MiB, or ${mebibytes(stats.map(({ blocks }) => blocks * 512))} MiB in blocks`,
)
console.log(`a save of the day: ${saveMs.toFixed(0)} ms of CPU`)
for (const days of [30, keptDays]) {
  const query = { by: 'tool', firstDay: day - days + 1, lastDay: day, listsUsed: false } as const
  const ms = await cpuMs(() => store.share(query))
  const { isCondensed } = await store.share({ ...query, principal: principals[0]?.id })
  console.log(`a query over ${days} days: ${ms.toFixed(0)} ms of CPU${isCondensed ? '; some days are condensed' : ''}`)
}
await store.stop()
const [whole, condensed] = [await files.bytes(day), new DaySums()]
await files.visit(day, (...cell) => condensed.addCondensed(...cell))
await files.save(day, condensed)
const kibibytes = (bytes: number): string => `${Math.round(bytes / 1024)} KiB`
const names = Math.max(
  ...readdirSync(folder).map((name) => (name.endsWith('.names') ? statSync(path.join(folder, name)).size : 0)),
)
console.log(
  `a day: ${kibibytes(whole)}, or ${kibibytes(await files.bytes(day))} condensed; a month's names: ${kibibytes(names)}`,
)
rmSync(folder, { recursive: true })
