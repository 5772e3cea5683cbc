/**
 * Scenarios that print figures: `kill-leader`, `availability` and `bench -- reboots`. Their steps come from a function,
 * because they depend on flags and on what the clients have seen. Their runs get the checks of every other scenario.
 */
import { starvationLines } from '../lib/starvation.ts'
import { checkRun } from './checks.ts'
import { groupBy } from './deeds.ts'
import { runScenario, type Measured, type Running } from './run.ts'
import { parseLiveLine, parseScenario } from './scenario.ts'
import { checkLines } from './summary.ts'
import type { CheckResult, Operation, Run } from './types.ts'

/** `step` plays a step, such as `kill n1`, and waits for its end. */
export type Stepping = Running & { readonly step: (text: string) => Promise<void> }

export function runMeasured(
  { name, nodes, ...measured }: Measured & { readonly name: string; readonly nodes: number },
  play: (stepping: Stepping) => Promise<void>,
): Promise<Run> {
  // Ends the nodes on the way out.
  process.once('SIGINT', () => process.exit(130))
  process.once('SIGTERM', () => process.exit(143))
  const scenario = parseScenario(`nodes ${nodes}\nend 0s`)
  const live = (running: Running): Promise<void> => play({ ...running, step: (text) => playStep(running, text) })
  const began = (): void => console.error(`Starting ${nodes} temporary nodes...`)
  return runScenario({ name, scenario, seed: Date.now() % 1e6, weaken: null, isKept: false, began, live, measured })
}

async function playStep({ player }: Running, text: string): Promise<void> {
  const action = parseLiveLine(0, text)?.action
  if (typeof action !== 'object') throw new Error(`"${text}" is not a step`)
  await player.playNow({ line: 0, text, action })
  await player.stepsDone()
}

export function printFailures(failed: readonly Operation[]): void {
  const reasons = groupBy(failed, ({ kind, tool, outcome, why }) => `${tool ?? kind}, ${outcome}: ${why}`)
  for (const [reason, { length }] of reasons) console.log(`${length} × ${reason}`)
}

/** Prints the result of each check, and sets the exit code. */
export function printChecks(run: Run, ...further: CheckResult[]): void {
  const checks = [...checkRun(run), ...further]
  console.log(['', ...checkLines({ checks }), ...starvationLines(run.machine)].join('\n'))
  if (checks.some(({ isOk }) => !isOk)) process.exitCode = 1
}
