import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { expect, it } from 'vitest'
import { checkRun } from '../../../scripts/partition/checks.ts'
import { endLeftovers } from '../../../scripts/partition/finals.ts'
import { runScenario } from '../../../scripts/partition/run.ts'
import { parseScenario } from '../../../scripts/partition/scenario.ts'
import { printSummary, summarize } from '../../../scripts/partition/summary.ts'
import { waitFor } from '../../wait.ts'

// The release check plays every scenario, with `npm run partition -- --all`.
it('passes every check while its leader is cut off', async () => {
  const name = 'isolate-leader'
  const file = new URL(`../../../scripts/partition/scenarios/${name}.txt`, import.meta.url)
  const scenario = parseScenario(readFileSync(file, 'utf8'))
  const run = await runScenario({ name, scenario, seed: 1, weaken: null, isKept: false, began: () => undefined })
  const summary = summarize(run, checkRun(run))
  expect(summary.isOk, printSummary(run, summary)).toBe(true)
})

it('finds and ends a process that a run has left behind', async () => {
  const dir = path.join(tmpdir(), `quorate-partition-${process.pid}`)
  const child = spawn(process.execPath, ['-e', 'setTimeout(() => {}, 60_000)', path.join(dir, 'n1')])
  const ended = once(child, 'exit')
  await waitFor('the process to be found', () => endLeftovers(dir).some(({ pid }) => pid === child.pid))
  expect((await ended)[1]).toBe('SIGKILL')
  expect(endLeftovers(dir)).toEqual([])
})
