/** `quorate run rerun`, and what it shares with `quorate workflow run`. */
import type { Command } from 'commander'
import type { ApiClient } from '../../../api/client/client.ts'
import { runShow, workflowRun } from '../../../features/workflows/api/operations.ts'
import { withheld, type RunSummary, type RunView } from '../../../features/workflows/api/schemas.ts'
import { isOneOff } from '../../../features/workflows/state/records.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { redacted } from '../../../model/secrets.ts'
import { stringifyExact } from '../../../std/json/exact-json.ts'
import { isObject } from '../../../std/is-object.ts'
import type { NodeOptions } from '../../command.ts'
import { exitCodes, type ExitCode } from '../../exit-codes.ts'
import type { Invocation } from '../../node-command.ts'
import { printJson } from '../../printers/printers.ts'
import { say, type Terminal } from '../../printers/terminal.ts'
import { fullRunId } from './run-id.ts'
import { watchRun } from './run-watch.ts'
import { readInputs, storedInputSchema, typedInputs, type GivenInputs, type InputOptions } from './workflow-inputs.ts'
import { warnOfMachineRun } from '../../machine-login.ts'

export type StartingOptions = NodeOptions &
  InputOptions & { readonly detach?: boolean; readonly idempotencyKey?: string }

export function startsRun(command: Command): Command {
  return command
    .option('--inputs <json>', 'inputs as JSON (- reads stdin)')
    .option('-i, --input <name=value>', 'one input, as JSON or text; repeatable', (pair, pairs?: string[]) => [
      ...(pairs ?? []),
      pair,
    ])
    .option('-d, --detach', 'print the id of the run and return at once')
    .option('--idempotency-key <key>', 'repeating the command with this key returns the same run')
}

export async function followStarted(
  terminal: Terminal,
  client: ApiClient,
  started: RunSummary,
  options: StartingOptions,
): Promise<ExitCode> {
  if (options.detach !== true && started.deleted === true)
    throw new OperatingError(
      'not-found',
      `this key started run ${started.id}, which ended as ${started.status}; retention has deleted its outputs`,
    )
  if (started.finishedAt === undefined) warnOfMachineRun(terminal)
  if (options.detach !== true) return watchRun(terminal, client, started.id, options)
  if (options.json === true) printJson(terminal, started)
  else terminal.stdout.write(`${started.id}\n`)
  return exitCodes.done
}

/**
 * Reads the earlier run's inputs with the caller's own rights, and starts an ordinary run with them. So nobody can
 * reuse the secret inputs of another user's run.
 */
export async function rerun({ terminal, client, options }: Invocation<StartingOptions>, id: string): Promise<ExitCode> {
  const given = await readInputs(terminal, options)
  const earlier = await client.call(runShow, { id: await fullRunId(client, id) })
  if (isOneOff(earlier))
    throw new OperatingError(
      'bad-request',
      `run ${earlier.id} has no stored workflow; start it again with "quorate workflow run FILE --once"`,
    )
  const name = earlier.workflow
  const base = options.inputs === undefined ? inputsOf(earlier, given) : given.base
  const inputs = await typedInputs({ ...given, base }, () => storedInputSchema(client, name))
  const started = await client.call(workflowRun, { name, inputs }, { idempotencyKey: options.idempotencyKey })
  if (started.version !== earlier.version)
    say(terminal, `running version ${started.version} of ${name}; the earlier run had version ${earlier.version}`)
  return followStarted(terminal, client, started, options)
}

/** The inputs of the earlier run. Throws if one is hidden or masked and not given again, so no placeholder is sent. */
function inputsOf({ id, inputs }: RunView, { pairs }: GivenInputs): unknown {
  const isMasked = (value: unknown): boolean => stringifyExact(value).includes(redacted)
  const refusal = (reason: string): OperatingError =>
    new OperatingError('bad-request', `the inputs of run ${id} ${reason}`)
  if (inputs === undefined || inputs === withheld)
    throw refusal('are too large to show, or hidden from you; pass them with --inputs')
  if (!isObject(inputs)) {
    if (isMasked(inputs)) throw refusal('include secrets; pass them with --inputs')
    if (pairs.length > 0) throw refusal('are not an object; change them with --inputs')
    return inputs
  }
  const missing = Object.entries(inputs)
    .filter((entry) => isMasked(entry) && !pairs.some(([name]) => name === entry[0]))
    .map(([name]) => `-i ${name}=VALUE`)
  if (missing.length > 0) throw refusal(`include secrets, which you must pass again: ${missing.join(' ')}`)
  return inputs
}
