import { addCommands } from '../../src/cli/commands.ts'
import { addGuidance } from '../../src/cli/help/guidance.ts'
import { makeProgram } from '../../src/cli/program.ts'

/** Every command, with work that is recorded instead of run. */
export function commandTree() {
  const works: unknown[] = []
  const said: string[] = []
  const write = (text: string): void => void said.push(text)
  const never = new AbortController().signal
  const terminal = {
    stdout: { write },
    stderr: { write },
    stdin: (async function* () {})(),
    env: {},
    self: 'quorate',
    unread: never,
    interrupted: never,
    insisted: never,
  }
  const context = { terminal, version: '1', run: (work: unknown) => void works.push(work) }
  const program = makeProgram(context)
  addCommands(program, context, () => Promise.reject(new Error('not asked for')))
  addGuidance(program, context)
  return { program, works, said }
}

/** Shell words up to a comment, pipe or redirection. */
export function argumentsOf(line: string) {
  const words = [...line.matchAll(/(?:'[^']*'|"(?:\\.|[^"\\])*"|\S)+/g)].map(([word]) => word)
  const end = words.findIndex((word) => /^(?:[#|&;]|\d?>|<+$|<<)/.test(word))
  return words.slice(0, end === -1 ? undefined : end).map((word) => word.replace(/^(['"])(.*)\1$/, '$2'))
}

export async function parse(line: string) {
  const { program, works, said } = commandTree()
  await program.parseAsync(argumentsOf(line), { from: 'user' }).catch((error: unknown) => said.push(String(error)))
  return { actions: works.length, output: said.join('') }
}
