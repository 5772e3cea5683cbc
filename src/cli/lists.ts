/**
 * Options that take a list. PowerShell turns `a,b` into `a b`, as one argument or as several, so those forms count too.
 */
import type { Command } from 'commander'

export function itemsOf(list: string): string[] {
  return list.trim().split(/\s*,\s*|\s+/)
}

/**
 * Joins the words after a list option, if the command could not take them as its arguments. Other lines stay as they
 * are.
 */
export function withJoinedLists(program: Command, args: readonly string[]): readonly string[] {
  let command = program
  /** The positions of the words that would be arguments, each with that of the list which it directly follows. */
  const operands: { readonly at: number; readonly list: number | null }[] = []
  let list: number | null = null
  for (let at = 0; at < args.length; at += 1) {
    const word = args[at] ?? ''
    const option = command.options.find(({ long, short }) => word === long || word === short)
    const child = command.commands.find((each) => each.name() === word)
    if (word === '--' || option?.variadic) return args
    if (option?.required) at += 1
    if (word.startsWith('-')) list = option && /,\.\.\.>|--url </.test(option.flags) ? at : null
    else if (child !== undefined) [command, list] = [child, null]
    else operands.push({ at, list })
  }
  const expected = command.registeredArguments
  if (operands.length <= expected.length || expected.some(({ variadic }) => variadic)) return args
  const items = operands.filter((operand) => operand.list !== null)
  // The last words stay arguments, as far as the command needs them.
  const lacking = expected.filter(({ required }) => required).length - (operands.length - items.length)
  const joined: (string | undefined)[] = [...args]
  for (const { at, list: start } of items.slice(0, items.length - Math.max(0, lacking))) {
    joined[start ?? at] += `,${args[at]}`
    joined[at] = undefined
  }
  return joined.filter((word) => word !== undefined)
}
