/**
 * Suggests existing names after a command has failed with `not-found`. People paste a suggestion without reading it,
 * so a command that removes, stops or changes the thing that it names never makes one.
 */
import type { Command } from 'commander'
import { distance } from 'fastest-levenshtein'
import type { NodeOptions } from '../command.ts'
import type { Terminal } from '../printers/terminal.ts'
import { clusterNames, kindOf } from './cluster-names.ts'

const suggestionsMax = 3
const nameCharsMax = 200

/** The last words of the commands that only read or use the thing that they name. No other command suggests a name. */
const suggestingVerbs: ReadonlySet<string> = new Set([
  'list',
  'show',
  'get',
  'search',
  'logs',
  'metrics',
  'history',
  'diff',
  'credentials',
  'usage',
  'watch',
  'export',
  'read',
  'gather',
  'print',
  'plan',
  'draft',
  'lint',
  'validate',
  'test',
  'call',
  'run',
  'query',
  'install',
  'connect',
  'stdio',
  'offer',
])

/** A suffix for the error message, or ''. It covers the first of the command's names that the message quotes. */
export async function suggestionFor(terminal: Terminal, command: Command, message: string): Promise<string> {
  if (!suggestingVerbs.has(command.name())) return ''
  const given = [
    ...command.registeredArguments.map((each, index) => [each, command.args[index]] as const),
    ...command.options.map((each) => [each, command.getOptionValue(each.attributeName()) as unknown] as const),
  ]
  for (const [parameter, value] of given) {
    const kind = kindOf(command, parameter)
    // Runs that start together have nearly the same id.
    if (kind === undefined || kind === 'run' || typeof value !== 'string' || !message.includes(value)) continue
    const similar = similarNames(value, await clusterNames(terminal, kind, command.opts<NodeOptions>().url))
    if (similar.length > 0) return `; did you mean ${similar.join(' or ')}?`
  }
  return ''
}

/** The nearest names, ignoring case and separators. A tool's name also matches without its server. */
export function similarNames(typed: string, known: readonly string[]): string[] {
  if (typed.length > nameCharsMax || known.includes(typed)) return []
  const wanted = simplified(typed)
  const scored = known.map((name) => {
    const forms = [name, name.replace(/^.*?__/, '')].map(simplified)
    return { name, edits: Math.min(...forms.map((form) => editsBetween(wanted, form))) }
  })
  const best = scored.reduce((least, { edits }) => Math.min(least, edits), Infinity)
  if (best > (wanted.length <= 4 ? 1 : 2)) return []
  return scored.flatMap(({ name, edits }) => (edits === best ? [name] : [])).slice(0, suggestionsMax)
}

function simplified(name: string): string {
  return name.toLowerCase().replaceAll(/[-_./: ]/g, '')
}

/** Two swapped letters count as one edit. */
function editsBetween(a: string, b: string): number {
  const edits = distance(a, b)
  return edits === 2 && a.split('').sort().join('') === b.split('').sort().join('') ? 1 : edits
}
