/** Reads YAML, rejecting the mistakes that are valid YAML but lose data. */
import { closest } from 'fastest-levenshtein'
import { isAlias, isMap, isNode, isScalar, isSeq, Lexer, LineCounter, parseDocument, visit } from 'yaml'
import type { Alias, Document, Node, Scalar, YAMLError, YAMLMap } from 'yaml'
import { describePasted, pastedHint, withoutPasted } from './pasted.ts'
import {
  checkTokens,
  depthMax,
  mapNode,
  scalarNode,
  type MapNode,
  type Path,
  type TreeBuilder,
  type TreeNode,
} from './tree.ts'

export function readYaml(text: string, builder: TreeBuilder): TreeNode {
  checkTokens(new Lexer().lex(text))
  return new YamlReader(text, builder).read()
}

class YamlReader {
  readonly #text: string
  readonly #builder: TreeBuilder
  readonly #lines = new LineCounter()
  readonly #anchors = new Map<string, Node>()
  readonly #targets = new Map<Alias, Node | undefined>()

  constructor(text: string, builder: TreeBuilder) {
    this.#text = text
    this.#builder = builder
  }

  read(): TreeNode {
    const document = parse(this.#text, this.#lines)
    // Later errors mostly follow from the first.
    const [error] = document.errors
    if (error !== undefined) {
      const { line } = this.#lines.linePos(error.pos[0])
      const lines = this.#text.split('\n')
      const cause = pastedCause(lines, line)
      if (cause !== undefined) return this.#builder.reject(cause.line, [], `invalid YAML: found ${cause.pasted}`)
      const nearby = lines.slice(Math.max(0, line - 2), line + 1)
      return this.#builder.reject(line, [], `invalid YAML: ${describeError(error)}${pastedHint(nearby.join('\n'))}`)
    }
    for (const warning of document.warnings) if (warning.code === 'TAG_RESOLVE_FAILED') this.#unknownTag(warning.pos[0])
    // Alias.resolve() scans the whole document, which is quadratic over all aliases.
    visit(document, {
      Node: (_, node) => {
        // A lone "!" is a valid tag, so `when: ! x` would silently lose its negation.
        if (isScalar(node) && node.tag === '!') this.#unknownTag(node.range?.[0] ?? 0)
        if (isAlias(node)) this.#targets.set(node, this.#anchors.get(node.source))
        else if (node.anchor !== undefined) this.#anchors.set(node.anchor, node)
      },
    })
    return this.#value(document.contents, [], this.#lineOf(document.contents))
  }

  /** The parser would discard an unknown tag and keep its value. */
  #unknownTag(offset: number): void {
    this.#builder.reject(this.#lines.linePos(offset).line, [], `invalid YAML: ${tagHint}`)
  }

  #value(node: unknown, path: Path, line: number): TreeNode {
    this.#builder.count(line, path)
    if (isAlias(node)) return this.#alias(node, path, line)
    if (isMap(node)) return this.#map(node, path, line)
    if (isSeq(node))
      return {
        kind: 'list',
        line,
        items: node.items.map((item, index) => this.#value(item, [...path, index], this.#lineOf(item))),
      }
    if (isScalar(node)) return this.#scalar(node, path, line)
    return node === null ? scalarNode(null, line) : this.#builder.reject(line, path, 'unsupported YAML type')
  }

  #alias(node: Alias, path: Path, line: number): TreeNode {
    const target = this.#targets.get(node)
    if (target !== undefined) return this.#value(target, path, line)
    // The alias is not quoted, because it may be a password that starts with "*".
    const canSuggest = this.#anchors.size > 0 && this.#builder.problems.length === 0
    const hint = canSuggest ? ` (did you mean *${closest(node.source.slice(0, 100), [...this.#anchors.keys()])}?)` : ''
    return this.#builder.reject(
      this.#lineOf(node),
      path,
      `unknown YAML alias${hint}; define its anchor first, or quote a string that starts with "*"`,
    )
  }

  #scalar(node: Scalar, path: Path, line: number): TreeNode {
    if (node.anchor !== undefined && node.value === null && node.source === '')
      this.#builder.reject(line, path, 'YAML anchor without a value; quote a string that starts with "&"')
    if (node.type === 'PLAIN') {
      const raw = this.#text.slice(node.range?.[0], node.range?.[1])
      // Look-alikes where YAML expects a separator turn a map, list or comment into part of a string.
      const pasted = describePasted(/^[\w-]+:[^\S ]|^-?[^\S ]|[^\S ]#/.exec(raw)?.[0] ?? '')
      if (pasted !== undefined) return this.#builder.reject(this.#lineOf(node), path, `found ${pasted}`)
      if (typeof path.at(-1) === 'number' && raw.includes('\n'))
        this.#builder.warnings.push({
          line,
          path,
          text: 'several lines were read as one list item; check indentation and commas, and start comments with "#"',
        })
    }
    return this.#builder.scalar(line, path, node.value, node.source)
  }

  #map(node: YAMLMap, path: Path, line: number): MapNode {
    const map = mapNode(line)
    const merged: TreeNode[] = []
    for (const { key, value } of node.items) {
      const keyLine = this.#lineOf(key)
      if (!isScalar(key)) {
        this.#builder.reject(keyLine, path, 'a key must be a string; quote text that contains "{{" or "["')
        continue
      }
      const name = typeof key.value === 'symbol' ? '<<' : String(key.value)
      const pasted =
        key.type === 'PLAIN' ? describePasted(value === null ? name : name.slice(0, 1) + name.slice(-1)) : undefined
      if (pasted !== undefined) this.#builder.reject(keyLine, path, `a key contains ${pasted}`)
      else if (value === null)
        this.#builder.reject(keyLine, path, 'a key has no value; write "key: value", with a space after the colon')
      else if (name === '<<' && key.type === 'PLAIN') merged.push(this.#value(value, [...path, name], keyLine))
      else this.#builder.add(map, path, name, this.#value(value, [...path, name], keyLine))
    }
    for (const source of merged.flatMap((item) => (item.kind === 'list' ? item.items : [item]))) {
      if (source.kind !== 'map') this.#builder.reject(source.line, [...path, '<<'], 'only maps can be merged')
      else for (const [name, child] of source.entries) if (!map.entries.has(name)) map.entries.set(name, child)
    }
    return map
  }

  #lineOf(node: unknown): number {
    return Math.max(1, this.#lines.linePos(isNode(node) ? (node.range?.[0] ?? 0) : 0).line)
  }
}

function parse(text: string, lineCounter: LineCounter): Document.Parsed {
  return parseDocument(text, { lineCounter, prettyErrors: false, uniqueKeys: false, merge: false })
}

/** Each suspect costs another pass over the document. */
const suspectsMax = 3

/**
 * The parser may fail many lines after a look-alike character, because it first reads on as if in a string. The same
 * character is fine within a real string, so a line is blamed only if the parser gets further once it is corrected.
 */
function pastedCause(lines: readonly string[], errorLine: number): { line: number; pasted: string } | undefined {
  const suspects = lines.slice(0, errorLine + 1).flatMap((text, index) => {
    const pasted = /^ *#/.test(text) ? undefined : describePasted(text)
    return pasted === undefined ? [] : [{ line: index + 1, pasted }]
  })
  return suspects.slice(-suspectsMax).find(({ line }) => {
    const counter = new LineCounter()
    const corrected = lines.map((text, index) => (index === line - 1 ? withoutPasted(text) : text))
    const [next] = parse(corrected.join('\n'), counter).errors
    return next === undefined || counter.linePos(next.pos[0]).line > errorLine
  })
}

const tagHint = 'quote a string that starts with "!"'

/** The parser's message without the source text that it quotes, which may be a secret. */
function describeError({ code, message }: YAMLError): string {
  if (code === 'TAG_RESOLVE_FAILED') return tagHint
  if (code === 'RESOURCE_EXHAUSTION') return `the document is too deep: the limit is ${depthMax} levels`
  if (code === 'MULTIPLE_DOCS') return 'expected one document; remove the "---" separator'
  if (code === 'BAD_ALIAS') return 'quote a string that starts with "*" or "&"'
  if (code === 'BAD_DQ_ESCAPE') return 'invalid escape sequence; use single quotes around a Windows path'
  const text = message.replace(/(?<=\S): .*/s, '')
  return text.includes('flow-map-start')
    ? `${text}; inside braces or brackets, quote a string that contains "\${"`
    : text
}
