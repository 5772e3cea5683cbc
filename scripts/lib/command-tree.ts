/** The CLI's commands, for tests and for the generated reference. */
import type { Command } from 'commander'
import { loadAllCommands } from '../../src/cli/commands.ts'
import { makeProgram } from '../../src/cli/program.ts'

const addCommands = await loadAllCommands()

/** Every command, with work that is recorded instead of run. */
export function commandTree(): { program: Command; works: unknown[]; said: string[] } {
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
  return { program, works, said }
}
