/** Sets one entry in JSON with comments. Every other byte stays, because only the members that differ are edited. */
import { createScanner, getNodeValue, parseTree, printParseErrorCode, type Node, type ParseError } from 'jsonc-parser'
import { isObject } from '../../std/is-object.ts'
import { InvalidFile, isSame, withValue, type FileFormat } from './file-format.ts'

export const jsonFile: FileFormat = {
  parse(text) {
    const root = treeOf(text)
    return root === undefined ? {} : (getNodeValue(root) as unknown)
  },

  withEntry: (text, { path, entry, eol }) => withMember(text, path, entry, eol),

  withoutEntry: (text, path) => withMember(text, path, undefined, ''),
}

/**
 * Sets the value, or removes the member if it is undefined. Of a map that exists, only the differing members change.
 */
function withMember(text: string, path: readonly string[], value: unknown, eol: string): string {
  const unit = /^([ \t]+)"/m.exec(text)?.[1] ?? '  '
  const print = (depth: number): string =>
    JSON.stringify(withValue({}, path.slice(depth), value), null, unit).replaceAll('\n', eol + unit.repeat(depth))
  const splice = (start: number, end: number, added: string): string => text.slice(0, start) + added + text.slice(end)
  let node = treeOf(text)
  if (node === undefined) return `${text}${text.trim() === '' ? '' : eol}${print(0)}${eol}`
  for (const [depth, key] of path.entries()) {
    if (node.type !== 'object') return splice(node.offset, node.offset + node.length, print(depth))
    const member: Node | undefined = memberOf(node, key)
    if (member === undefined) {
      // As the first member it needs no change to its neighbours. A comment after the brace stays on its line.
      const start = node.offset + 1
      const at = start + (/^[ \t]*\/\/.*/.exec(text.slice(start))?.[0].length ?? 0)
      const closing = text[at] === '}' ? eol + unit.repeat(depth) : ''
      const added = `${eol}${unit.repeat(depth + 1)}${JSON.stringify(key)}: ${print(depth + 1)}`
      return splice(at, at, added + (node.children?.length ? ',' : closing))
    }
    node = member
  }
  if (value === undefined) return withoutMember(text, node)
  const old: unknown = getNodeValue(node)
  if (!isObject(old) || !isObject(value)) return splice(node.offset, node.offset + node.length, print(path.length))
  // Backwards, because each new member becomes the first.
  return Object.keys({ ...old, ...value })
    .filter((key) => !isSame(old[key], value[key]))
    .reduceRight((edited, key) => withMember(edited, [...path, key], value[key], eol), text)
}

/** Removes the member and one comma next to it. Comments stay. */
function withoutMember(text: string, { parent: property }: Node): string {
  const siblings = property?.parent?.children
  if (property === undefined || siblings === undefined) return text
  const commaAfter = (node: Node | undefined): number | undefined => {
    if (node === undefined) return undefined
    const scanner = createScanner(text, true)
    scanner.setPosition(node.offset + node.length)
    scanner.scan()
    return text[scanner.getTokenOffset()] === ',' ? scanner.getTokenOffset() : undefined
  }
  const comma = commaAfter(property) ?? commaAfter(siblings[siblings.indexOf(property) - 1])
  const start =
    property.offset -
    (/(?:\r?\n)?[ \t]*$/.exec(text.slice(Math.max(0, property.offset - 200), property.offset))?.[0].length ?? 0)
  const end = property.offset + property.length
  // After a line comment, the line break must stay unless another follows.
  const from = /^,?[ \t]*\r?\n/.test(text.slice(end, end + 200)) ? start : property.offset
  const cuts = [[from, end], ...(comma === undefined ? [] : [[comma, comma + 1]])] as [number, number][]
  return cuts.sort(([a], [b]) => b - a).reduce((rest, [a, b]) => rest.slice(0, a) + rest.slice(b), text)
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
