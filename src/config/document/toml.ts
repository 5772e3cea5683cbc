/** Reads TOML. */
import { parse, TomlError } from 'smol-toml'
import { pastedHint } from './pasted.ts'
import { checkTokens, type Path, type TreeBuilder, type TreeNode } from './tree.ts'

export function readToml(text: string, builder: TreeBuilder): TreeNode {
  checkTokens(text.matchAll(/[\n,=[{.]/g))
  const lines = text.split('\n')
  try {
    return builder.fromValue(parse(text, { integersAsBigInt: 'asNeeded' }), [], locator(lines))
  } catch (error) {
    if (!(error instanceof TomlError)) throw error
    // The remaining lines of the message quote the file, which may contain secrets.
    const cause = error.message.split('\n')[0]?.replace('Invalid TOML document: ', '')
    return builder.reject(error.line, [], `invalid TOML: ${cause}${pastedHint(lines[error.line - 1] ?? '')}`)
  }
}

/** The parser reports no positions, so messages use the line of the nearest table header or assignment. */
function locator(lines: readonly string[]): (path: Path) => number {
  const found = new Map<string, number>()
  let table = ''
  for (const [index, line] of lines.entries()) {
    const [, header, key] = /^\[{1,2}([^[\]]+)\]|^([^=#]+)=/.exec(line.replaceAll(/["'\s]/g, '')) ?? []
    if (header !== undefined) table = `${header}.`
    if (header !== undefined || key !== undefined) found.set(header ?? table + key, index + 1)
  }
  const lineOf = (path: Path): number =>
    path.length === 0 ? 1 : (found.get(path.join('.').replaceAll(' ', '')) ?? lineOf(path.slice(0, -1)))
  return lineOf
}
