/** Sets one entry in JSON with comments. Every other byte stays, because only the entry's own text is inserted or replaced. */
import { getNodeValue, parseTree, printParseErrorCode, type Node, type ParseError } from 'jsonc-parser'
import type { Entry } from './clients.ts'
import { InvalidFile, type FileFormat } from './file-format.ts'

export const jsonFile: FileFormat = {
  parse(text) {
    const root = treeOf(text)
    return root === undefined ? {} : (getNodeValue(root) as unknown)
  },

  withEntry(text, { section, name, entry, eol }) {
    const unit = /^([ \t]+)"/m.exec(text)?.[1] ?? '  '
    const print = (value: Entry, depth: number): string =>
      JSON.stringify(value, null, unit).replaceAll('\n', eol + unit.repeat(depth))
    const splice = (start: number, end: number, added: string): string => text.slice(0, start) + added + text.slice(end)
    const set = (object: Node, key: string, value: Entry, depth: number): string => {
      const old = memberOf(object, key)
      if (old !== undefined) return splice(old.offset, old.offset + old.length, print(value, depth))
      // As the first member it needs no change to its neighbours. A comment after the brace stays on its line.
      const start = object.offset + 1
      const at = start + (/^[ \t]*\/\/.*/.exec(text.slice(start))?.[0].length ?? 0)
      const closing = text[at] === '}' ? eol + unit.repeat(depth - 1) : ''
      const member = `${eol}${unit.repeat(depth)}${JSON.stringify(key)}: ${print(value, depth)}`
      return splice(at, at, member + (object.children?.length ? ',' : closing))
    }
    const root = treeOf(text)
    if (root === undefined)
      return `${text}${text.trim() === '' ? '' : eol}${print({ [section]: { [name]: entry } }, 0)}${eol}`
    const servers = memberOf(root, section)
    return servers?.type === 'object' ? set(servers, name, entry, 2) : set(root, section, { [name]: entry }, 1)
  },
}

function treeOf(text: string): Node | undefined {
  const errors: ParseError[] = []
  const root = parseTree(text, errors, { allowTrailingComma: true, allowEmptyContent: true })
  const [first] = errors
  if (first === undefined) return root
  const line = text.slice(0, first.offset).split('\n').length
  throw new InvalidFile(`line ${line} is not valid JSON (${printParseErrorCode(first.error)})`)
}

/** Of repeated members, clients read the last. */
function memberOf(object: Node, key: string): Node | undefined {
  return object.children?.findLast(({ children }) => children?.[0]?.value === key)?.children?.[1]
}
