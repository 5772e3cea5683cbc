import { commandTree } from '../../scripts/lib/command-tree.ts'

export { commandTree }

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
