/** `quorate resource`: list, read, gather and resolve. */
import type { Command } from 'commander'
import type { Gathered, GatherInput } from '../../features/clients/resources/gather.ts'
import { resourceGather, resourceRead, resourceResolve } from '../../features/clients/resources/operations.ts'
import { resourceList } from '../../features/clients/tools/operations.ts'
import { OperatingError } from '../../model/operating-error.ts'
import { fieldText, listOf, memberText, objectOf } from '../client.ts'
import { talksToNode, wholeNumberOption, withClient, type CommandContext, type NodeOptions } from '../command.ts'
import type { ExitCode } from '../exit-codes.ts'
import { printJson, printJsonText, printPairs, printRows } from '../printers/printers.ts'
import { withProgress } from '../printers/progress-line.ts'
import { harmless, say, warn, type Terminal } from '../printers/terminal.ts'
import { ofServer } from './server-filter.ts'

export type ScopeOptions = NodeOptions & Pick<GatherInput, 'domain' | 'failFast'>
type Options = ScopeOptions & Partial<Readonly<Record<'server' | 'timeout' | 'threshold', string>>>

export function addResource(program: Command, context: CommandContext): void {
  const resource = program.command('resource').description('list, read and gather resources, and resolve entities')
  talksToNode(resource.command('list').description('list resources and resource templates'))
    .option('--server <name>', 'only the resources of this server')
    .action((options: Options) => context.run(() => list(context, options)))
  talksToNode(resource.command('read <uri>').description('print the contents of a resource'))
    .option('--server <name>', 'read from this server (default: the highest-ranking one that has the URI)')
    .action((uri: string, options: Options) => context.run(() => read(context, uri, options)))
  takesScope(resource.command('gather').description('read all resources (--json prints their contents)'))
    .option('--timeout <ms>', 'time for each server in milliseconds (default: gather.timeoutMs)')
    .action((options: Options) => context.run(() => gather(context, options)))
  takesScope(resource.command('resolve <name>').description('find the server that defines an entity'))
    .option('--threshold <score>', 'lowest acceptable score, from 0 to 1 (default: 0.8)')
    .action((name: string, options: Options) => context.run(() => resolve(context, name, options)))
}

export function takesScope(command: Command): Command {
  return talksToNode(command)
    .option('--domain <name>', 'use only the servers of this domain')
    .option('--fail-fast', 'fail if any server fails (default: orchestration.failFast.gather)')
    .option('--no-fail-fast', 'continue without the servers that fail')
}

export function warnOfFailures(terminal: Terminal, { failures }: Pick<Gathered, 'failures'>): void {
  for (const { server, message } of failures) warn(terminal, `skipped server ${server}: ${message}`)
}

function list(context: CommandContext, options: Options): Promise<ExitCode> {
  const { terminal } = context
  return withClient(context, options, async (client) => {
    const all = await client.call(resourceList, {})
    const body = {
      ...all,
      resources: await ofServer(client, all.resources, options.server),
      resourceTemplates: await ofServer(client, all.resourceTemplates, options.server),
    }
    if (options.json === true) return printJson(terminal, body)
    const rows = [...body.resources, ...body.resourceTemplates.map((entry) => ({ ...entry, uri: entry.uriTemplate }))]
    printRows(terminal, rows, [
      { title: 'URI', text: (row) => row.uri, max: 200 },
      { title: 'SERVER', text: (row) => row.server },
      { title: 'NAME', text: (row) => fieldText(objectOf(row.definition), 'name') },
      { title: 'TYPE', text: (row) => fieldText(objectOf(row.definition), 'mimeType') },
    ])
    if (rows.length === 0) say(terminal, 'no server lists a resource')
  })
}

/** A pipe receives the exact bytes of a single content item. */
function read(context: CommandContext, uri: string, options: Options): Promise<ExitCode> {
  const { terminal } = context
  const { stdout } = terminal
  return withClient(context, options, async (client) => {
    const response = await client.callWithText(resourceRead, { uri, server: options.server }, { waitMs: 0 })
    if (options.json === true) return printJsonText(terminal, response.text)
    const contents = listOf(response.body.result, 'contents')
    const endsLines = stdout.isTTY === true || contents.length > 1
    for (const { text, blob } of contents) {
      if (typeof text === 'string')
        stdout.write(harmless(stdout, text) + (endsLines && !text.endsWith('\n') ? '\n' : ''))
      else if (stdout.isTTY === true) say(terminal, 'binary content; redirect the output to a file, or use --json')
      else if (typeof blob === 'string') stdout.write(Buffer.from(blob, 'base64'))
    }
  })
}

function gather(context: CommandContext, options: Options): Promise<ExitCode> {
  const { terminal } = context
  const { domain, failFast, timeout } = options
  const timeoutMs = timeout === undefined ? undefined : wholeNumberOption('--timeout', timeout, 1)
  return withClient(context, options, async (client) => {
    const input = { domain, failFast, timeoutMs }
    const body = await withProgress(terminal, (call) => client.call(resourceGather, input, call))
    warnOfFailures(terminal, body)
    if (options.json === true) return printJson(terminal, body)
    printRows(terminal, body.servers, [
      { title: 'SERVER', text: (row) => row.name },
      { title: 'PRIORITY', text: (row) => String(row.priority) },
      { title: 'DOMAINS', text: (row) => row.domains.join(',') || '-' },
      { title: 'RESOURCES', text: (row) => String(row.resources.length) },
      { title: 'MS', text: (row) => String(row.durationMs) },
    ])
  })
}

function resolve(context: CommandContext, name: string, options: Options): Promise<ExitCode> {
  const { terminal } = context
  const threshold = options.threshold === undefined ? undefined : Number(options.threshold)
  if (Number.isNaN(threshold)) throw new OperatingError('bad-request', '--threshold must be a number from 0 to 1')
  return withClient(context, options, async (client) => {
    const input = { name, threshold, domain: options.domain, failFast: options.failFast }
    const { body, text } = await withProgress(terminal, (call) => client.callWithText(resourceResolve, input, call))
    warnOfFailures(terminal, body)
    if (options.json === true) return printJsonText(terminal, text)
    printPairs(terminal, [
      ['entity', body.entity.name],
      ['server', body.server],
      ['resource', body.entity.uri],
      ['priority', String(body.priority)],
      ['score', String(body.score)],
      ['value', memberText(memberText(text, 'entity'), 'value')],
      ...body.conflicts.map(
        ({ server, entity, priority }) => ['conflict', `${entity.name} on ${server} (priority ${priority})`] as const,
      ),
    ])
  })
}
