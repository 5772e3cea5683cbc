/** `quorate node logs`. */
import { Option } from 'commander'
import { nodeLogs, type NodeLogLine } from '../../../features/observability/logs/operations.ts'
import { clusterStatus } from '../../../features/observability/status/operations.ts'
import { logLevels, type LogLevel } from '../../../std/log/recent-lines.ts'
import { pause } from '../../../std/pause.ts'
import { wholeNumberOption, type NodeOptions } from '../../command.ts'
import type { Invocation, Verb } from '../../node-command.ts'
import { printJson, printJsonText, timeText } from '../../printers/printers.ts'
import { oneLine, say, warn } from '../../printers/terminal.ts'

type LogsOptions = NodeOptions & {
  readonly level?: LogLevel
  readonly match?: string
  readonly limit: string
  readonly follow?: boolean
}

const pollMs = 1000

export function addNodeLogs(verb: Verb): void {
  const examples = ['node logs n2 --level warn', 'node logs n2 --follow']
  verb('logs [id]', 'show the recent log of a node', show, ...examples)
    .addOption(new Option('--level <level>', 'show only this level and above').choices(logLevels))
    .option('--match <text>', 'show only lines that contain this text, such as a trace id')
    .option('--limit <n>', 'how many of the newest lines to show', '100')
    .option('-f, --follow', 'keep printing new lines until interrupted')
}

async function show({ terminal, client, options }: Invocation<LogsOptions>, given?: string): Promise<void> {
  const { level, match, json, follow } = options
  const limit = wholeNumberOption('--limit', options.limit, 0)
  const id = given ?? (await client.call(clusterStatus, {})).node
  let body = await client.call(nodeLogs, { id, level, match, limit })
  if (json === true && follow !== true) return printJson(terminal, body)
  if (body.lines.length === 0 && follow !== true) say(terminal, `node ${id} has no such lines`)
  for (;;) {
    if (body.hasGap) warn(terminal, `lines are missing: node ${id} restarted, or logs faster than they are read`)
    for (const line of body.lines) {
      if (json === true) printJsonText(terminal, JSON.stringify(line))
      else terminal.stdout.write(`${lineText(line)}\n`)
    }
    if (follow !== true) return
    await pause(pollMs, { signal: terminal.interrupted })
    body = await client.call(nodeLogs, { id, level, match, limit: 1000, after: body.cursor })
  }
}

function lineText({ time, level, event, fields }: NodeLogLine): string {
  const pairs = Object.entries(fields).map(([name, value]) => `${name}=${JSON.stringify(value)}`)
  return oneLine([timeText(time), level.padEnd(5), event, ...pairs].join(' '))
}
