import { afterEach, beforeEach, expect, it, vi } from 'vitest'
import { parseSchedule } from '../../../../src/features/cluster/backup/schedule.ts'
import { ScheduledBackups } from '../../../../src/features/cluster/backup/scheduled-backups.ts'
import { OperatingError } from '../../../../src/model/operating-error.ts'
import { realClock } from '../../../../src/std/clock.ts'
import { silentLog } from '../../../../src/std/log/log.ts'

const minute = 60_000
const hour = 60 * minute
const day = 24 * hour
const noon = Date.UTC(2030, 0, 10, 12)

beforeEach(() => void vi.useFakeTimers({ now: noon, toFake: ['setTimeout', 'clearTimeout', 'Date', 'performance'] }))
afterEach(() => void vi.useRealTimers())

/** A node with a daily schedule, whose newest backup is from `lastAt`. */
function start(lastAt?: number) {
  const node = {
    secretId: 'aa',
    authority: 'first',
    hasQuorum: true,
    isComplete: true,
    /** What writing to the folder does first. */
    write: async (): Promise<unknown> => undefined,
    attempts: 0,
    openExports: 0,
    saved: [] as string[],
    /** Every problem that an evaluation of the alerts would have seen. */
    problems: new Set<string>(),
    async run(ms: number) {
      for (let left = ms; left > 0; left -= 10_000) {
        await vi.advanceTimersByTimeAsync(10_000)
        if (backups.problem !== null) node.problems.add(backups.problem)
      }
    },
  }
  const backups = new ScheduledBackups({
    node: 'n1',
    schedule: parseSchedule('0 3 * * *', noon),
    folder: {
      newest: async () => lastAt && { file: 'last', time: lastAt, secretId: 'aa', isComplete: true },
      async save(_, { secretId }, time) {
        node.attempts += 1
        await node.write()
        node.saved.push(`${new Date(time).toISOString().slice(8, 16)} ${secretId}`)
        return { file: 'new', time, secretId, isComplete: node.isComplete }
      },
    },
    origin: () => ({ clusterId: 'c', secretId: node.secretId }),
    authority: () => node.authority,
    barrier: async () => node.hasQuorum || Promise.reject(new OperatingError('no-quorum', 'no quorum')),
    async export() {
      node.openExports += 1
      return { bytes: 0, parts: null, blobs: [], close: () => (node.openExports -= 1) }
    },
    clock: realClock,
    log: silentLog,
  })
  return Object.assign(node, { backups })
}

it('saves a first backup at once, and then one at each scheduled time', async () => {
  const node = start()
  await node.run(2 * day)
  expect(node).toMatchObject({ saved: ['10T12:00 aa', '11T03:00 aa', '12T03:00 aa'], openExports: 0 })
  expect(node.problems.size).toBe(0)
})

it('saves another backup if the CA is replaced after the one for a new secret', async () => {
  const node = start(noon - 9 * hour)
  node.secretId = 'bb'
  await node.run(minute)
  node.authority = 'second'
  await node.run(2 * hour)
  expect(node.saved).toEqual(['10T12:00 bb', '10T12:01 bb'])
})

it('saves a backup if the CA is replaced after a restart', async () => {
  const node = start(noon - 9 * hour)
  await node.run(minute)
  node.authority = 'second'
  await node.run(2 * hour)
  expect(node.saved).toEqual(['10T12:01 aa'])
})

it('saves nothing after a restart if no time was missed', async () => {
  const node = start(noon - 9 * hour)
  await node.run(2 * hour)
  expect([node.saved, node.problems.size]).toEqual([[], 0])
})

it('catches up with one backup and no alert when it starts after a week, and waits for a quorum', async () => {
  const node = start(noon - 7 * day)
  node.hasQuorum = false
  await node.run(20 * minute)
  node.hasQuorum = true
  await node.run(2 * hour)
  expect([node.saved.length, node.problems.size]).toEqual([1, 0])
})

it('does not count a sleep as being overdue', async () => {
  const node = start(noon - 2 * day)
  node.hasQuorum = false
  await node.run(minute)
  vi.setSystemTime(noon + 3 * day)
  await node.run(minute)
  node.hasQuorum = true
  await node.run(2 * hour)
  expect([node.saved, node.problems.size]).toEqual([['13T12:01 aa'], 0])
})

it('reports a backup as overdue after an hour without a quorum, until one is saved', async () => {
  const node = start()
  node.hasQuorum = false
  await node.run(61 * minute)
  expect(node.backups.problem).toBe('the backup of node n1 is more than an hour overdue: no quorum')
  node.hasQuorum = true
  await node.run(16 * minute)
  expect([node.saved.length, node.backups.problem]).toEqual([1, null])
})

it('reports a backup that hangs, and starts no second one', async () => {
  const node = start()
  node.write = () => new Promise(() => undefined)
  await node.run(2 * hour)
  expect([node.attempts, node.backups.problem]).toEqual([1, expect.stringContaining('still being saved')])
})

it('reports a full disk at once, retries with growing waits, and recovers', async () => {
  const node = start()
  node.write = () => Promise.reject(new OperatingError('disk-full', 'no space'))
  await node.run(10_000)
  expect(node.backups.problem).toBe('the backup of node n1 has failed: no space')
  await node.run(hour)
  expect(node.attempts).toBeLessThan(12)
  node.write = async () => undefined
  await node.run(16 * minute)
  expect([node.saved.length, node.openExports, node.backups.problem]).toEqual([1, 0, null])
})

it('saves a backup when the secret changes, also if that happened while the node was off', async () => {
  const node = start(noon - hour)
  node.secretId = 'bb'
  await node.run(10 * minute)
  node.secretId = 'cc'
  await node.run(10 * minute)
  expect(node.saved).toEqual(['10T12:00 bb', '10T12:10 cc'])
})

it('keeps saving after a clock that ran a year ahead is corrected', async () => {
  vi.setSystemTime(noon + 365 * day)
  const node = start()
  await node.run(minute)
  vi.setSystemTime(noon)
  await node.run(day)
  expect(node.saved.slice(1)).toEqual(['10T12:00 aa', '11T03:00 aa'])
})

it('reports an incomplete backup until a complete one follows', async () => {
  const node = start()
  node.isComplete = false
  await node.run(hour)
  expect([node.saved.length, node.backups.problem]).toEqual([1, expect.stringContaining('lacks data of a volume')])
  node.isComplete = true
  await node.run(day)
  expect(node.backups.problem).toBeNull()
})

it('leaves no timer when it stops', () => {
  start().backups.stop()
  expect(vi.getTimerCount()).toBe(0)
})

it.each([
  ['61 3 * * *', 'is not a cron pattern'],
  ['@sometimes', 'is not a cron pattern'],
  ['0 0 30 2 *', 'names no time in the future'],
])('refuses the schedule %s', (pattern, said) => {
  expect(() => parseSchedule(pattern, noon)).toThrow(said)
})
