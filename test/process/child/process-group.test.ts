import { spawn } from 'node:child_process'
import fs from 'node:fs'
import { expect, it, vi } from 'vitest'
import { realClock } from '../../../src/std/clock.ts'
import { defaultLimits } from '../../../src/mcp/upstream/limits.ts'
import { endGroup, startTimeOf } from '../../../src/process/child/process-group.ts'
import { waitFor } from '../../wait.ts'

/** Counts the scans of all processes. */
const scans = vi.hoisted(() => ({ count: 0 }))
vi.mock('node:fs', async (importOriginal) => {
  const original = await importOriginal<typeof fs>()
  const readdir = (folder: string): string[] => {
    scans.count += 1
    return original.readdirSync(folder)
  }
  return { ...original, readdirSync: readdir }
})

it('polling a group that outlives its leader does not scan all processes each time', async () => {
  const leader = spawn('sh', ['-c', 'sleep 60 & exit 0'], { detached: true, stdio: 'ignore' })
  const group = leader.pid ?? 0
  await waitFor('the leader to be gone', () => startTimeOf(group) === null)
  expect(await endGroup({ group, clock: realClock, limits: defaultLimits, graceMs: 1000 })).toBe(true)
  // Once for the grace period, once for SIGTERM, and once after the process that was found has exited.
  expect(scans.count).toBeLessThanOrEqual(3)
})

it.runIf(process.platform === 'linux')(
  'waits for an exited child to be reaped instead of scanning all processes',
  async () => {
    const { pid: group } = spawn('true', { detached: true, stdio: 'ignore' })
    // Without an event loop tick, the child stays a zombie.
    while (!fs.readFileSync(`/proc/${group}/stat`, 'utf8').includes(') Z '));
    scans.count = 0
    expect(await endGroup({ group, clock: realClock, limits: defaultLimits, graceMs: 30_000 })).toBe(true)
    expect(scans.count).toBe(0)
  },
)
