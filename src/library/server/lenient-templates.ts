/**
 * Matches a URI template as fastmcp does: each expression takes everything up to the text that follows it, so `{path}`
 * may contain `/`. A value with commas is a list. Returns null if the URI does not match. Throws a URIError for an
 * invalid percent-encoding.
 */
export function matchLeniently(template: string, uri: string): Values | null {
  const [first = '', ...parts] = template.split(/\{([^}]*)\}/)
  if (parts.length === 0) return uri === first ? {} : null
  const last = parts.at(-1) ?? ''
  const limit = uri.length - last.length
  if (!uri.startsWith(first) || !uri.endsWith(last) || limit < first.length) return null
  const values: Pair[] = []
  let rest = uri.slice(first.length, limit)
  for (let at = 0; at < parts.length; at += 2) {
    const [expression = '', literal = '', next] = parts.slice(at)
    const adjacent = next === undefined || literal !== '' ? '' : prefixOf(next)
    const skipped = adjacent === prefixOf(expression) ? 1 : 0
    const found = next === undefined ? rest.length : adjacent ? rest.indexOf(adjacent, skipped) : rest.indexOf(literal)
    if (found === -1 && !adjacent) return null
    const end = found === -1 ? rest.length : found
    const pairs = valuesOf(expression, rest.slice(0, end))
    if (pairs === null) return null
    values.push(...pairs)
    rest = rest.slice(end + literal.length)
  }
  return Object.fromEntries(values)
}

type Values = Record<string, string | string[]>
type Pair = readonly [string, string | string[]]

function prefixOf(expression: string): string {
  return /^[#./;?&]/.exec(expression)?.[0] ?? ''
}

function valuesOf(expression: string, text: string): Pair[] | null {
  const prefix = prefixOf(expression)
  if (prefix !== '' && text === '') return []
  if (!text.startsWith(prefix)) return null
  const body = text.slice(prefix.length)
  const variables = expression
    .replace(/^[+#./;?&]/, '')
    .split(',')
    .map((variable) => ({ name: variable.replace(/\*$|:\d+$/, ''), isList: variable.endsWith('*') }))
  const isReserved = /^[+#]/.test(expression)
  const valueOf = (items: string[], isList: boolean): string | string[] => {
    const decoded = isReserved ? items : items.flatMap((item) => item.split(',')).map(decodeURIComponent)
    return isList || decoded.length > 1 ? decoded : (decoded[0] ?? '')
  }
  if (prefix === '?' || prefix === '&' || prefix === ';') {
    const fields = body.split(prefix === ';' ? ';' : '&').map((field) => field.split(/=(.*)/s))
    return variables.flatMap(({ name, isList }) => {
      const items = fields.filter(([key]) => key === name).map(([, value = '']) => value)
      return items.length === 0 ? [] : [[name, valueOf(items, isList)] as const]
    })
  }
  const separator = prefix === '.' || prefix === '/' ? prefix : ','
  const items = body.split(separator)
  return variables.slice(0, items.length).map(({ name, isList }, index) => {
    const own = index === variables.length - 1 ? items.slice(index) : items.slice(index, index + 1)
    return [name, valueOf(isList ? own : [own.join(separator)], isList)]
  })
}
