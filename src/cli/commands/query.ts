/** `quorate query`: the answer goes to stdout and its trace to stderr. */
import type { Command } from 'commander'
import { queryRun } from '../../features/clients/query/operations.ts'
import { OperatingError } from '../../model/operating-error.ts'
import { fieldText, listOf } from '../client.ts'
import { argumentText, withClient, type CommandContext } from '../command.ts'
import type { ExitCode } from '../exit-codes.ts'
import { printJsonText } from '../printers/printers.ts'
import { withProgress } from '../printers/progress-line.ts'
import { takesScope, warnOfFailures, type ScopeOptions } from './resource.ts'
import { harmless, oneLine, say, warn, type Terminal } from '../printers/terminal.ts'

export function addQuery(program: Command, context: CommandContext): void {
  takesScope(program.command('query').description('answer a question with a model and the servers'))
    .argument('<text...>', 'the question (- reads stdin)')
    .action((words: string[], options: ScopeOptions) => context.run(() => query(context, words.join(' '), options)))
}

async function query(context: CommandContext, question: string, options: ScopeOptions): Promise<ExitCode> {
  const { terminal } = context
  const input = { query: await argumentText(terminal, question), domain: options.domain, failFast: options.failFast }
  return withClient(context, options, async (client) => {
    const response = withProgress(terminal, (call) => client.callWithText(queryRun, input, call))
    const { body, text } = await response.catch((error: unknown) => {
      if (error instanceof OperatingError && options.json !== true) printCalls(terminal, error.details)
      throw error
    })
    if (options.json === true) return printJsonText(terminal, text)
    warnOfFailures(terminal, body)
    for (const warning of body.warnings) warn(terminal, warning)
    for (const { entity, server } of body.entities) say(terminal, oneLine(`entity: ${entity.name} from ${server}`))
    printCalls(terminal, body)
    terminal.stdout.write(`${harmless(terminal.stdout, body.answer.trimEnd())}\n`)
  })
}

function printCalls(terminal: Terminal, trace: unknown): void {
  for (const call of listOf(trace, 'calls'))
    say(terminal, oneLine(`call: ${['tool', 'arguments', 'status'].map((name) => fieldText(call, name)).join(' ')}`))
}
