/**
 * Follows a run until it ends. Progress goes to stderr and the outputs to stdout. Polling survives the loss of a node.
 */
import type { ApiClient } from '../../../api/client/client.ts'
import { runShow } from '../../../features/workflows/api/operations.ts'
import type { RunView, StepView } from '../../../features/workflows/api/schemas.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { pause } from '../../../std/pause.ts'
import { onward, type NodeOptions } from '../../command.ts'
import { exitCodeOf, exitCodes, type ExitCode } from '../../exit-codes.ts'
import { pollDelayMs } from '../../poll-delay.ts'
import { printJson } from '../../printers/printers.ts'
import { nextCommands } from '../../printers/run-hints.ts'
import { elapsedText, errorText, stepDetail } from '../../printers/run-printers.ts'
import { oneLine, painterFor, say, warn, writeStyled, type Terminal } from '../../printers/terminal.ts'

const outageMaxMs = 60_000
const liveLinesMax = 12
/** A log gets a tool's progress at most this often. */
const progressLogMs = 1000

export async function watchRun(
  terminal: Terminal,
  client: ApiClient,
  id: string,
  options: NodeOptions,
): Promise<ExitCode> {
  const { interrupted: signal } = terminal
  const display = new Display(terminal, options)
  const startedAt = performance.now()
  let answeredAt: number | undefined
  while (!signal.aborted) {
    const askedAt = performance.now()
    try {
      const run = await client.call(runShow, { id, values: false }, { signal })
      answeredAt = performance.now()
      display.update(run, await nextCommands(client, run, signal))
      if (run.finishedAt !== undefined) {
        if (run.warning !== undefined) warn(terminal, run.warning)
        const whole = await client.call(runShow, { id }, { signal })
        if (options.json === true) printJson(terminal, whole)
        else if (run.status === 'succeeded') printJson(terminal, whole.outputs)
        return run.status === 'succeeded' ? exitCodes.done : exitCodes.failed
      }
    } catch (error) {
      if (signal.aborted) break
      const isOutage = error instanceof OperatingError && exitCodeOf[error.code] === exitCodes.unavailable
      if (!isOutage || answeredAt === undefined || performance.now() - answeredAt > outageMaxMs) throw error
      display.note(`waiting for the cluster: ${error.message}`)
    }
    // A large run is polled less often. The first answers are slow for any run, because their code is still loading.
    const now = performance.now()
    await pause(Math.max(pollDelayMs(startedAt), Math.min(2000, 4 * (now - askedAt), (now - startedAt) / 4)), {
      signal,
    })
  }
  display.note(`the run continues; to stop it: ${onward(terminal, options, `run cancel ${id}`)}`)
  return exitCodes.interrupted
}

const activeStatuses = new Set(['running', 'waiting', 'compensating'])

/** Logs each change of a step. On a terminal, the steps in progress are redrawn below the log instead. */
class Display {
  readonly #terminal: Terminal
  readonly #options: NodeOptions
  readonly #logged = new Map<string, { state: string; status: string; at: number }>()
  readonly #notes = new Set<string>()
  #liveLines = 0

  constructor(terminal: Terminal, options: NodeOptions) {
    this.#terminal = terminal
    this.#options = options
  }

  /** Each note is printed once. */
  note(text: string): void {
    this.#erase()
    if (!this.#notes.has(text)) say(this.#terminal, text)
    this.#notes.add(text)
  }

  update(run: RunView, commands: readonly string[]): void {
    const terminal = this.#terminal
    const { stderr } = terminal
    const isLive = stderr.isTTY === true && terminal.env.TERM !== 'dumb'
    const steps = Object.values(run.steps).toSorted((left, right) => changedAt(left) - changedAt(right))
    const width = Math.max(...steps.map(({ key }) => key.length))
    const lineOf = (step: StepView): string =>
      `  ${oneLine(step.key).padEnd(width)}  ${oneLine(step.status).padEnd(12)}  ${elapsedText(step.startedAt, step.finishedAt).padStart(7)}  ${oneLine(stepDetail(step))}`.trimEnd()
    this.note(`run ${run.id} of ${run.workflow}`)
    for (const step of steps) {
      const state = `${step.status} ${stepDetail(step)}`
      const last = this.#logged.get(step.key)
      const isReporting = [step, ...(step.items ?? [])].some(({ progress }) => progress !== undefined)
      if (isReporting && last?.status === step.status && performance.now() - last.at < progressLogMs) continue
      if (step.status === 'pending' || (isLive && activeStatuses.has(step.status)) || last?.state === state) continue
      this.#logged.set(step.key, { state, status: step.status, at: performance.now() })
      writeStyled(stderr, `${this.#paint(step, lineOf(step))}\n`)
    }
    const elapsed = elapsedText(run.createdAt, run.finishedAt)
    if (run.finishedAt !== undefined)
      this.note(`${run.status} after ${elapsed}${run.error ? `: ${errorText(run)}` : ''}`)
    for (const command of commands) this.note(`to continue: ${onward(terminal, this.#options, command)}`)
    if (!isLive || run.finishedAt !== undefined) return

    const finished = steps.filter(({ finishedAt }) => finishedAt !== undefined).length
    const active = steps.filter(({ status }) => activeStatuses.has(status)).slice(0, liveLinesMax)
    const lines = [...active.map(lineOf), `${run.status}: ${finished}/${steps.length} steps, ${elapsed}`]
    stderr.write(lines.map((line) => `${line.slice(0, (stderr.columns || 80) - 1)}\n`).join(''))
    this.#liveLines = lines.length
  }

  #erase(): void {
    if (this.#liveLines > 0) writeStyled(this.#terminal.stderr, `\u001B[${this.#liveLines}A\r\u001B[J`)
    this.#liveLines = 0
  }

  #paint({ status }: StepView, line: string): string {
    const paint = painterFor(this.#terminal, this.#terminal.stderr)
    if (status === 'succeeded') return paint('green', line)
    return status.endsWith('failed') ? paint('red', line) : paint('yellow', line)
  }
}

function changedAt(step: StepView): number {
  const { finishedAt, startedAt = 0 } = step.compensation ?? step
  return finishedAt ?? startedAt
}
