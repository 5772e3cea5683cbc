import { spawn } from 'node:child_process'
import type fs from 'node:fs'
import { expect, it, vi } from 'vitest'
import { realClock } from '../../../../src/std/clock.ts'
import { defaultLimits } from '../../../../src/mcp/upstream/limits.ts'
import { endGroup, startTimeOf } from '../../../../src/mcp/upstream/stdio/process-group.ts'
import { waitFor } from '../../../wait.ts'

/** How often all processes were looked through. */
const looks = vi.hoisted(() => ({ count: 0 }))
vi.mock('node:fs', async (importOriginal) => {
  const original = await importOriginal<typeof fs>()
  const readdir = (folder: string): string[] => {
    looks.count += 1
    return original.readdirSync(folder)
  }
  return { ...original, readdirSync: readdir }
})

it('a group that outlives its leader is not sought among all processes each time that it is looked at', async () => {
  const leader = spawn('sh', ['-c', 'sleep 60 & exit 0'], { detached: true, stdio: 'ignore' })
  const group = leader.pid ?? 0
  await waitFor('the leader to be gone', () => startTimeOf(group) === null)
  expect(await endGroup({ group, clock: realClock, limits: defaultLimits, graceMs: 1000 })).toBe(true)
  // Once for the grace, once for SIGTERM, and once more when the process that was found has gone.
  expect(looks.count).toBeLessThanOrEqual(3)
})
