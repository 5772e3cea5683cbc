/** CEL's regex extension. */
import { Optional } from '@marcbachmann/cel-js'
import { ValueError, type CostBudget } from '../budget.ts'
import { groupCountOf, matchesIn } from '../regexp.ts'
import { define, type Numeric } from './definition.ts'
import { joinText } from './strings.ts'

/** Of each match, the text of the pattern's group, or else the whole match. An empty group gives undefined. */
function* extracted(budget: CostBudget, text: string, pattern: string): Generator<string | undefined, undefined> {
  if (groupCountOf(pattern, budget) > 1)
    throw new ValueError('the pattern has more than one capturing group; write the others as (?:...)')
  for (const { groups } of matchesIn(text, pattern, budget)) yield groups[1] === '' ? undefined : groups.at(-1)
}

/** Literal text, and the numbers of groups. */
function parseReplacement(replacement: string, groupCount: number): (string | number)[] {
  return replacement.split(/\\(.?)/s).map((part, index) => {
    if (index % 2 === 0 || part === '\\') return part
    if (!/^\d$/.test(part)) throw new ValueError('in a replacement, a backslash must precede a digit or a backslash')
    if (Number(part) > groupCount) throw new ValueError(`the replacement uses group ${part}, which the pattern lacks`)
    return Number(part)
  })
}

function replace(budget: CostBudget, text: string, pattern: string, replacement: string, count: Numeric = -1): string {
  budget.charge(replacement.length)
  const template = parseReplacement(replacement, groupCountOf(pattern, budget))
  const parts: string[] = []
  let left = count < 0 ? Infinity : Number(count)
  let position = 0
  for (const { start, end, groups } of matchesIn(text, pattern, budget)) {
    if (left-- < 1) break
    budget.charge(template.length)
    parts.push(text.slice(position, start))
    for (const part of template) parts.push(typeof part === 'string' ? part : (groups[part] ?? ''))
    position = end
  }
  return joinText(budget, [...parts, text.slice(position)])
}

export const patternFunctions = [
  define(7, 'regex.extract(string, string): dyn', 1, (budget, text: string, pattern: string) =>
    Optional.of(extracted(budget, text, pattern).next().value),
  ),
  define(7, 'regex.extractAll(string, string): list', 1, (budget, text: string, pattern: string) =>
    [...extracted(budget, text, pattern)].filter((part) => part !== undefined),
  ),
  define(
    7,
    ['regex.replace(string, string, string): string', 'regex.replace(string, string, string, int): string'],
    1,
    replace,
  ),
].flat()
