/** Reads JSON with comments and trailing commas. */
import { createScanner, parseTree, printParseErrorCode, visit, type Node, type ParseError } from 'jsonc-parser'
import { LineCounter } from 'yaml'
import { pastedHint } from './pasted.ts'
import { checkTokens, mapNode, scalarNode, type Path, type TreeBuilder, type TreeNode } from './tree.ts'

export function readJson(text: string, builder: TreeBuilder): TreeNode {
  checkTokens(tokensOf(text))
  const lines = new LineCounter()
  lines.addNewLine(0)
  for (const { index } of text.matchAll(/\n/g)) lines.addNewLine(index + 1)
  const lineAt = (offset: number): number => lines.linePos(offset).line

  const errors: ParseError[] = []
  const root = parseTree(text, errors, { allowTrailingComma: true, allowEmptyContent: true })
  const [error] = errors
  if (error !== undefined) {
    const end = text.trimEnd().length
    const hint = pastedHint(text.slice(error.offset, error.offset + error.length))
    const cause =
      error.offset >= end && hint === ''
        ? 'unexpected end of file; a closing brace or bracket is missing'
        : describeError(error)
    return builder.reject(lineAt(Math.min(error.offset, end)), [], `invalid JSON: ${cause}${hint}`)
  }

  const convert = (node: Node, path: Path, line = lineAt(node.offset)): TreeNode => {
    builder.count(line, path)
    const { type, children = [], offset, length } = node
    if (type === 'array')
      return { kind: 'list', line, items: children.map((item, index) => convert(item, [...path, index])) }
    if (type !== 'object') return builder.scalar(line, path, node.value, text.slice(offset, offset + length))
    const map = mapNode(line)
    for (const property of children) {
      const [key, value] = property.children ?? []
      const name = String(key?.value)
      if (value !== undefined) builder.add(map, path, name, convert(value, [...path, name], lineAt(property.offset)))
    }
    return map
  }
  return root === undefined ? scalarNode(null, 1) : convert(root, [])
}

/** Line breaks count too, because each has its entry in the table of lines. */
function* tokensOf(text: string): Generator<void> {
  const scanner = createScanner(text)
  while (scanner.getPosition() < text.length) {
    scanner.scan()
    if (!' \t'.includes(text.charAt(scanner.getTokenOffset()))) yield
  }
}

/** Whether the text has JSON comments, which YAML would read as data. Unquoted URLs and globs do not count. */
export function hasJsonComments(text: string): boolean {
  let found = false
  visit(text, {
    onComment: (offset) => {
      found ||= /[\s,"[\]{}]/.test(text[offset - 1] ?? ' ')
    },
  })
  return found
}

function describeError({ error }: ParseError): string {
  const code = printParseErrorCode(error)
  if (code === 'InvalidEscapeCharacter' || code === 'InvalidUnicode')
    return 'invalid escape sequence; double each backslash in a Windows path'
  return code.replaceAll(/(?<=.)(?=[A-Z])/g, ' ').toLowerCase()
}
