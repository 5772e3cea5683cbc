/** `quorate query`: the answer goes to stdout and its trace to stderr. */
import type { Command } from 'commander'
import { queryCheck, queryRun } from '../../../features/clients/query/operations.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { fieldText, listOf, objectOf } from '../../client.ts'
import { argumentText, type CommandContext } from '../../command.ts'
import { exitCodes, type ExitCode } from '../../exit-codes.ts'
import { verbsOf, type Invocation } from '../../node-command.ts'
import { printJsonText } from '../../printers/printers.ts'
import { withProgress } from '../../printers/progress-line.ts'
import { takesScope, warnOfFailures, type ScopeOptions } from './resource.ts'
import { harmless, oneLine, say, warn, type Terminal } from '../../printers/terminal.ts'

export function addQuery(program: Command, context: CommandContext): void {
  takesScope(verbsOf(program, context)('query', 'answer a question with a model and the servers', run))
    .argument('[text...]', 'the question (- reads stdin)')
    .option('--check', "test the node's model with a two-round tool call, and ask nothing")
}

function run(
  invocation: Invocation<ScopeOptions & { readonly check?: boolean }>,
  words: string[],
): Promise<ExitCode | void> {
  if (invocation.options.check === true && words.length === 0) return check(invocation)
  if (invocation.options.check !== true && words.length > 0) return query(invocation, words.join(' '))
  throw new OperatingError('bad-request', 'give either a question or --check')
}

async function check({ terminal, client, options }: Invocation): Promise<ExitCode> {
  const { body, text } = await withProgress(terminal, (call) => client.callWithText(queryCheck, {}, call))
  if (options.json === true) printJsonText(terminal, text)
  else
    for (const { name, ok, detail } of body.checks)
      terminal.stdout.write(`${ok ? 'ok' : 'failed'}\t${name}\t${oneLine(detail)}\n`)
  return body.ok ? exitCodes.done : exitCodes.failed
}

async function query({ terminal, client, options }: Invocation<ScopeOptions>, question: string): Promise<void> {
  const input = { query: await argumentText(terminal, question), domain: options.domain, failFast: options.failFast }
  const response = withProgress(terminal, (call) => client.callWithText(queryRun, input, call))
  const { body, text } = await response.catch((error: unknown) => {
    if (error instanceof OperatingError && options.json !== true) printTrace(terminal, error.details)
    throw error
  })
  if (options.json === true) return printJsonText(terminal, text)
  warnOfFailures(terminal, body)
  for (const warning of body.warnings) warn(terminal, warning)
  for (const { entity, server } of body.entities) say(terminal, oneLine(`entity: ${entity.name} from ${server}`))
  printCalls(terminal, body)
  terminal.stdout.write(`${harmless(terminal.stdout, body.answer.trimEnd())}\n`)
}

function printTrace(terminal: Terminal, details: unknown): void {
  for (const warning of [objectOf(details)['warnings']].flat()) if (typeof warning === 'string') warn(terminal, warning)
  printCalls(terminal, details)
}

function printCalls(terminal: Terminal, trace: unknown): void {
  for (const call of listOf(trace, 'calls'))
    say(terminal, oneLine(`call: ${['tool', 'arguments', 'status'].map((name) => fieldText(call, name)).join(' ')}`))
}
