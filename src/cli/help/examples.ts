/** The "Examples" section of `--help`. test/cli/help.test.ts checks that every command has an example that parses. */
import type { Command } from 'commander'

const declared = new WeakMap<Command, readonly string[]>()
const examplesOfGroupMax = 4

/** Each example is a command line without the program's name, optionally followed by ` # comment`. */
export function withExamples(command: Command, ...examples: string[]): Command {
  declared.set(command, [...(declared.get(command) ?? []), ...examples])
  return command
}

/** A group without examples of its own shows the first example of its first few commands. */
export function examplesOf(command: Command): readonly string[] {
  return (
    declared.get(command) ?? command.commands.flatMap((each) => examplesOf(each)[0] ?? []).slice(0, examplesOfGroupMax)
  )
}

/** Gives each example to the command that its first words name. */
export function distributeExamples(program: Command, examples: readonly string[]): void {
  for (const example of examples) withExamples(commandAt(program, example.split(' ')).command, example)
}

/** Follows the words for as long as they name subcommands, and returns the remaining words. */
export function commandAt(parent: Command, words: readonly string[]): { command: Command; rest: readonly string[] } {
  const child = parent.commands.find((each) => each.name() === words[0])
  return child === undefined ? { command: parent, rest: words } : commandAt(child, words.slice(1))
}

/** Appends the examples to the help of every command. */
export function showExamples(program: Command, self: string): void {
  program.addHelpText('afterAll', ({ command }) => {
    const lines = examplesOf(command).flatMap((example) => {
      const [line, comment] = example.split(' # ')
      return [...(comment === undefined ? [] : [`  # ${comment}`]), `  ${self} ${line}`]
    })
    return lines.length === 0 ? '' : ['', 'Examples:', ...lines].join('\n')
  })
}
