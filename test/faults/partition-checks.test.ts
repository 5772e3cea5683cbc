/** `npm run partition` must fail when a run goes wrong. Each case plants a flaw in a run of real nodes. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { json } from 'node:stream/consumers'
import { expect, it, onTestFinished } from 'vitest'
import type { Summary } from '../../scripts/partition/types.ts'

it.for([
  { args: 'isolate-leader --weaken stale-reads', check: 'linearizable', detail: 'partition/k' },
  { args: 'isolate-leader --weaken lost-process', check: 'no-lost-process', detail: 'no step had asked for it' },
  { args: '--live', input: 'isolate n4\n', check: 'converged', detail: 'line 1, isolate n4: n4 is not a member' },
])('fails the check $check with $args', { timeout: 300_000 }, async ({ args, input, check, detail }) => {
  const child = spawn(process.execPath, ['scripts/partition.ts', ...args.split(' '), '--json', '--seed', '1'])
  onTestFinished(() => void child.kill())
  child.stdin.end(input)
  const [summary, [code]] = await Promise.all([json(child.stdout), once(child, 'exit')])
  expect((summary as Summary).checks).toContainEqual({ check, isOk: false, detail: expect.stringContaining(detail) })
  expect(code).toBe(1)
})
