/** Reads one YAML document as JSON data. */
import { isAlias, isMap, isScalar, isSeq, LineCounter, parseDocument, type YAMLMap } from 'yaml'
import { ValueError, type CostBudget } from '../budget.ts'
import { checkDepth, checkKey, exactNumber } from '../value.ts'
import { withoutCodeFence } from './code-fence.ts'
import { define } from './definition.ts'

function fromYaml(budget: CostBudget, text: string): unknown {
  const lineCounter = new LineCounter()
  const invalid = (offset: number | undefined, problem: string): ValueError =>
    new ValueError(`invalid YAML in line ${lineCounter.linePos(offset ?? 0).line}: ${problem}`)
  // The library's own checks of keys and aliases take quadratic time, and its messages may quote the text.
  const { contents, errors } = parseDocument(withoutCodeFence(text).replaceAll(/\r\n?/g, '\n'), {
    schema: 'core',
    resolveKnownTags: false,
    intAsBigInt: true,
    uniqueKeys: false,
    merge: false,
    prettyErrors: false,
    lineCounter,
  })
  const [error] = errors
  if (error !== undefined) throw invalid(error.pos[0], error.code.toLowerCase().replaceAll('_', ' '))
  const anchors = new Map<string, unknown>()

  function valueOf(node: unknown, depth: number): unknown {
    checkDepth(depth)
    if (isAlias(node)) {
      if (!anchors.has(node.source)) throw invalid(node.range?.[0], 'the alias has no anchor before it')
      return anchors.get(node.source)
    }
    let value: unknown
    if (isSeq(node)) value = node.items.map((item) => valueOf(item, depth + 1))
    else if (isMap(node)) value = mapOf(node, depth)
    else if (isScalar(node)) value = typeof node.value === 'bigint' ? exactNumber(node.value) : node.value
    else return null
    if (node.anchor !== undefined) anchors.set(node.anchor, value)
    return value
  }

  function mapOf({ items, range }: YAMLMap, depth: number): Map<unknown, unknown> {
    const own = new Map<string, unknown>()
    const merged = new Map<unknown, unknown>()
    for (const pair of items) {
      const key = valueOf(pair.key, depth + 1)
      const value = valueOf(pair.value, depth + 1)
      const offset = (isScalar(pair.key) ? pair.key.range : range)?.[0]
      checkKey(key, budget)
      if (own.has(String(key))) throw invalid(offset, 'the key occurs twice')
      const isMerge = key === '<<' && isScalar(pair.key) && pair.key.type === 'PLAIN'
      if (!isMerge) own.set(String(key), value)
      for (const source of isMerge ? [value].flat() : []) {
        if (!(source instanceof Map)) throw invalid(offset, '"<<" takes a map or a list of maps')
        budget.charge(1 + 2 * source.size)
        for (const [name, member] of source) if (!merged.has(name)) merged.set(name, member)
      }
    }
    return new Map([...merged, ...own])
  }

  return valueOf(contents, 0)
}

export const yamlFunctions = define(7, 'fromYaml(string): dyn', (text: string) => 200 + 8 * text.length, fromYaml)
