/** Every command with its arguments, options and examples, from the tree that `--help` prints. */
import type { Argument, Command, Option } from 'commander'
import { examplesOf } from '../../../src/cli/help/examples.ts'
import { commandTree } from '../command-tree.ts'
import { blocks, code, described, list } from './markdown.ts'

/**
 * Nearly every command has these. The written part of the page explains them, and a command names those that it lacks.
 */
const commonOptions = ['--url', '--json']
const sharedOptionsMin = 5

export function cliReference(program: Command = commandTree().program): string {
  const commands = subcommandsOf(program)
  const index = commands.map(
    (command) => `[${code(command.name())}](#quorate-${command.name()}): ${purposeOf(command)}`,
  )
  return blocks('## Commands', list(index), ...commands.map((command) => sectionOf(command, 2)))
}

const subcommandsOf = (command: Command): Command[] =>
  command
    .createHelp()
    .visibleCommands(command)
    .filter((each) => command.commands.includes(each))
const nameOf = (command: Command): string => `${command.parent ? `${nameOf(command.parent)} ` : ''}${command.name()}`
const purposeOf = (command: Command): string =>
  described(command.description(), `command "${nameOf(command)}"`, 'one with .description()')

function sectionOf(command: Command, level: number): string {
  const subcommands = subcommandsOf(command)
  return blocks(
    `${'#'.repeat(level)} ${nameOf(command)}`,
    // The index has the purpose of a group.
    level === 2 && subcommands.length > 0 ? '' : purposeOf(command),
    subcommands.length === 0 ? usageOf(command) : '',
    ...subcommands.map((each) => sectionOf(each, level + 1)),
  )
}

function usageOf(command: Command): string {
  const { registeredArguments: operands } = command
  const lacking = commonOptions.filter((flag) => !command.options.some(({ long, hidden }) => long === flag && !hidden))
  const examples = examplesOf(command)
    .map((example) => `quorate ${example}`)
    .filter((example) => !repeatsUsage(example, command))
  return blocks(
    operands.length === 0 ? '' : `Usage: ${code([nameOf(command), ...operands.map(placeholderOf)].join(' '))}`,
    list([
      // The usage line is enough for an argument such as NAME.
      ...operands
        .filter(({ description }) => description !== '')
        .map((operand) => itemOf(command, placeholderOf(operand), operand)),
      ...withoutRepetition(command),
    ]),
    lacking.length === 0 ? '' : `It takes no ${lacking.map(code).join(' or ')}.`,
    examples.length === 0 ? '' : ['```sh', ...examples, '```'].join('\n'),
  )
}

/** An example that adds only placeholders, a plain name or one flag to the command says nothing new. */
function repeatsUsage(example: string, command: Command): boolean {
  return new RegExp(`^${nameOf(command)}(?:(?: [A-Z_]+)*| [\\w-]+)$`).test(example)
}

function optionsOf(command: Command): string[] {
  return command.options
    .filter(({ hidden, long }) => !hidden && !commonOptions.includes(long ?? ''))
    .map((option) => itemOf(command, option.flags, option))
}

/** The command's options, with a link in place of a long list that an earlier command of its group has too. */
function withoutRepetition(command: Command): string[] {
  const own = optionsOf(command)
  const siblings = command.parent ? subcommandsOf(command.parent) : []
  for (const earlier of siblings.slice(0, siblings.indexOf(command))) {
    const shared = optionsOf(earlier)
    if (shared.length < sharedOptionsMin || !shared.every((option) => own.includes(option))) continue
    const name = nameOf(earlier)
    const link = `All options of [${code(name)}](#${name.replaceAll(' ', '-')}).`
    return [link, ...own.filter((option) => !shared.includes(option))]
  }
  return own
}

function placeholderOf(operand: Argument): string {
  const name = `${operand.name().toUpperCase()}${operand.variadic ? '...' : ''}`
  return operand.required ? name : `[${name}]`
}

function itemOf(command: Command, label: string, item: Argument | Option): string {
  const { description, argChoices, defaultValueDescription } = item
  const value: unknown = item.defaultValue
  const isShown = typeof value === 'number' || (typeof value === 'string' && value !== '')
  const standard = defaultValueDescription ?? (isShown ? code(String(value)) : undefined)
  const parts = [
    described(description, `${label} of "${nameOf(command)}"`, 'one where it is declared'),
    'mandatory' in item && item.mandatory ? 'Required.' : '',
    argChoices === undefined ? '' : `One of ${argChoices.map(code).join(', ')}.`,
    standard === undefined ? '' : `Default: ${standard}.`,
    'envVar' in item && item.envVar !== undefined ? `Variable: ${code(item.envVar)}.` : '',
  ]
  return `${code(label)}: ${parts.filter((part) => part !== '').join(' ')}`
}
