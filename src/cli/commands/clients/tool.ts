/** `quorate tool`: list the tools of the cluster and call one. */
import type { Command } from 'commander'
import { isJson } from '../../../std/json/json-syntax.ts'
import { asJsonText, jsonKind } from '../../../std/json/json-text.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { RawJson } from '../../../operations/raw-json.ts'
import { toolList, toolCall } from '../../../features/clients/tools/operations.ts'
import { fieldText, listOf, objectOf } from '../../client.ts'
import { argumentText, onward, millisecondsOption, type CommandContext, type NodeOptions } from '../../command.ts'
import { exitCodes, type ExitCode } from '../../exit-codes.ts'
import { verbsOf, type Invocation } from '../../node-command.ts'
import { printJson, printJsonText, printRows } from '../../printers/printers.ts'
import { harmless, say, type Terminal } from '../../printers/terminal.ts'
import { ofServer } from '../servers/server-filter.ts'
import { whileHeld } from '../security/held-call.ts'
import { addToolDiscovery } from './tool-discovery.ts'

type ListOptions = NodeOptions & { readonly server?: string }
type CallOptions = NodeOptions & { readonly args: string; readonly timeout?: string; readonly idempotencyKey?: string }

export function addTool(program: Command, context: CommandContext): void {
  const verb = verbsOf(program.command('tool').description('list, search and call tools'), context)
  verb('list', 'list the tools of all servers', list).option('--server <name>', 'only the tools of this server')
  addToolDiscovery(verb)
  verb('call <name>', 'call a tool and print its result', call)
    .option('--args <json>', 'arguments as a JSON object (- reads stdin)', '{}')
    .option('--timeout <ms>', "call timeout, in ms or with a unit, as in 30s (default: the server's timeoutMs)")
    .option('--idempotency-key <key>', 'run the call once, however often it is repeated with this key')
}

async function list({ terminal, client, options, report }: Invocation<ListOptions>): Promise<void> {
  const body = await client.call(toolList, {})
  const rows = await ofServer(client, body.tools, options.server)
  report({ ...body, tools: rows }, () => {
    printRows(terminal, rows, [
      { title: 'TOOL', text: (row) => row.name, max: 64 },
      { title: 'SERVER', text: (row) => row.server },
      { title: 'DESCRIPTION', text: (row) => fieldText(objectOf(row.definition), 'description') },
    ])
    if (rows.length === 0)
      say(
        terminal,
        `no tools: check the servers with: ${onward(terminal, options, options.server === undefined ? 'server list' : `server show ${options.server}`)}`,
      )
  })
}

async function call({ terminal, client, options }: Invocation<CallOptions>, name: string): Promise<ExitCode> {
  const args = await argumentText(terminal, options.args)
  if (!isJson(args) || jsonKind(args) !== 'object')
    throw new OperatingError(
      'bad-request',
      `--args must be a JSON object, for example: ${terminal.self} tool call ${name} --args '{"name":"value"}'`,
    )
  const timeoutMs = options.timeout === undefined ? undefined : millisecondsOption('--timeout', options.timeout, 1)
  const input = { name, arguments: new RawJson(asJsonText(args)), timeoutMs, idempotencyKey: options.idempotencyKey }
  const onRoute = terminal.stderr.isTTY === true ? (sentence: string) => say(terminal, sentence) : undefined
  const answer = client.callWithText(toolCall, input, { waitMs: 0, onRoute })
  const { body, text } = await whileHeld(client, { terminal, options, tool: name, argumentsText: args }, answer)
  const result = objectOf(body.result)
  if (options.json === true) printJsonText(terminal, text.trim())
  else printResult(terminal, result)
  if (result['isError'] !== true) return exitCodes.done
  say(terminal, `${name} returned an error`)
  return exitCodes.failed
}

/** Prints text unchanged, or structured content if there is no text. Other content is noted on stderr. */
function printResult(terminal: Terminal, result: ReturnType<typeof objectOf>): void {
  const { stdout } = terminal
  const content = listOf(result, 'content')
  const texts = content.filter((item) => item['type'] === 'text')
  for (const item of content)
    if (item['type'] !== 'text') say(terminal, `${describeContent(item)}; use --json for the full content`)
  for (const item of texts) {
    const text = typeof item['text'] === 'string' ? item['text'] : ''
    stdout.write(`${harmless(stdout, text)}${text.endsWith('\n') ? '' : '\n'}`)
  }
  if (texts.length === 0 && result['structuredContent'] !== undefined) printJson(terminal, result['structuredContent'])
}

function describeContent(item: ReturnType<typeof objectOf>): string {
  const size = typeof item['data'] === 'string' ? `, ${item['data'].length} characters of base64` : ''
  const uri = fieldText(item['type'] === 'resource' ? objectOf(item['resource']) : item, 'uri')
  return `${fieldText(item, 'type')} ${fieldText(item, 'mimeType')}${uri === '-' ? '' : ` ${uri}`}${size}`
}
