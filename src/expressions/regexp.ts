/**
 * Regular expressions on RE2, which matches in linear time. Compiling is charged first, from the text of the pattern.
 */
import { RE2JS } from 're2js'
import { ValueError, type CostBudget } from './budget.ts'

const patternLengthMax = 10_000
const instructionsMax = 50_000
/** Only cheap programs are kept, so the cache stays small. */
const cache = new Map<string, RE2JS>()
const cachedMax = 128
const cachedCostMax = 20_000

/** Whether the pattern matches any part of the text. Throws ValueError. */
export function matches(text: string, pattern: string, budget: CostBudget): boolean {
  const program = compileRegExp(pattern, budget)
  budget.charge(5 + (program.programSize() * (1 + text.length)) / 8)
  return program.matcher(text).find()
}

/** `groups` starts with the whole match. A group that took no part in it is empty. */
export type Match = { readonly start: number; readonly end: number; readonly groups: readonly string[] }

/** The pattern's own capturing groups, without the one that `compile` puts in front. */
export function groupCountOf(pattern: string, budget: CostBudget): number {
  return compileRegExp(pattern, budget).groupCount() - (prefixOf(pattern) === '' ? 0 : 1)
}

/** The matches from left to right. As in Go, an empty match directly after another one does not count. */
export function* matchesIn(text: string, pattern: string, budget: CostBudget): Generator<Match> {
  const program = compileRegExp(pattern, budget)
  const length = groupCountOf(pattern, budget)
  const firstGroup = program.groupCount() - length + 1
  const costPerRead = program.programSize() / 8
  budget.charge(5 + costPerRead * (1 + text.length))
  const matcher = program.matcher(text)
  let paidReads = readsPerCharacter * text.length
  for (let previousEnd = -1; ; previousEnd = matcher.end()) {
    const before = reads
    if (!matcher.find()) return
    const start = matcher.start()
    const end = matcher.end()
    const captured = Array.from({ length }, (_, index) => matcher.group(firstGroup + index) ?? '')
    paidReads += readsPerMatch - (reads - before)
    budget.charge(10 + length + costPerRead * Math.max(0, -paidReads))
    paidReads = Math.max(paidReads, 0)
    if (end > previousEnd) yield { start, end, groups: [text.slice(start, end), ...captured] }
  }
}

/** The engine reads a match once to find it, and again for its groups. Each time, it also looks a little ahead. */
const readsPerCharacter = 3
const readsPerMatch = 8

/** How many characters all searches have covered. */
let reads = 0

type EngineInput = { step(position: number): number }
type Engine = { executeEngine(input: EngineInput, start: number, ...rest: unknown[]): unknown }

/** One search is linear, but each of many may read to the end of the text. re2js has no public way to show that. */
function countReads(program: RE2JS): RE2JS {
  const engine = program.re2() as unknown as Engine
  const execute = engine.executeEngine.bind(engine)
  engine.executeEngine = (input, start, ...rest) => {
    const step = input.step.bind(input)
    let furthest = start
    input.step = (position) => {
      if (position > furthest) furthest = position
      return step(position)
    }
    const groups = execute(input, start, ...rest)
    reads += furthest - start
    return groups
  }
  return program
}

/** A budget pays once for each pattern, whether or not this process has compiled it before. Throws ValueError. */
export function compileRegExp(pattern: string, budget: CostBudget): RE2JS {
  if (pattern.length > patternLengthMax)
    throw new ValueError(`the pattern exceeds the limit of ${patternLengthMax} characters`)
  budget.charge(pattern.length / 32)
  return budget.once(`pattern ${pattern}`, () => {
    const cost = compileCost(pattern)
    budget.charge(cost)
    const program = cache.get(pattern) ?? compile(pattern)
    if (cache.size === cachedMax) cache.clear()
    if (cost <= cachedCostMax) cache.set(pattern, program)
    return program
  })
}

/** An empty group in front turns off RE2's analysis of anchored patterns, which takes cubic time. */
function prefixOf(pattern: string): string {
  return /^(?:\(\?[\w-]*\))*[*+?{]/.test(pattern) ? '' : '()'
}

function compile(pattern: string): RE2JS {
  const prefix = prefixOf(pattern)
  try {
    return countReads(RE2JS.compile(prefix + pattern))
  } catch (error) {
    throw new ValueError((error as Error).message.replace(`\`${prefix}`, '`').slice(0, 300))
  }
}

function compileCost(pattern: string): number {
  const instructions = instructionsOf(pattern)
  if (instructions > instructionsMax)
    throw new ValueError(`the pattern exceeds the limit of ${instructionsMax} characters with its repeats written out`)
  const count = (token: RegExp): number => pattern.match(token)?.length ?? 0
  // To ignore case, RE2 visits every code point of a range.
  const wideRanges = /\(\?[a-zA-Z-]{0,8}i/.test(pattern) ? count(/-(?:\\x\{|[^\0-\u024f])/g) : 0
  return 100 + 15 * (pattern.length + instructions) + 2000 * count(/\\[pP]/g) + 40_000 * wideRanges
}

/** A repeat, a quotation, an escape, a class, or one character. */
const token =
  /\{(\d+)(?:,(\d*))?\}|\\Q[^]*?(?:\\E|$)|\\[pPx]\{[\w^]*\}|\\[^]|\[\^?\]?(?:\[:\^?[a-z]+:\]|\\[^]|[^\]\\])*\]?|\(\?[a-zA-Z-]*\)|[^]/g

/** An estimate from above of the size of the compiled program. */
function instructionsOf(pattern: string): number {
  const outer: number[] = []
  let total = 0
  let last = 0
  for (const [text, min, max] of pattern.matchAll(token)) {
    if (text === '(') {
      outer.push(total)
      total = last = 0
    } else if (text === ')') {
      last = total + 2
      total = (outer.pop() ?? 0) + last
    } else if (min !== undefined) {
      const repeated = (last + 1) * Math.min(1001, Math.max(1, Number(min), Number(max ?? 0)))
      total += repeated - last
      last = repeated
    } else if (text.startsWith('(?') || text === '\\Q\\E') total++
    else if ('*+?'.includes(text)) [total, last] = [total + 1, last + 1]
    else [total, last] = [total + (text.startsWith('\\Q') ? text.length : 1), 1]
    if (total > instructionsMax) return total
  }
  return outer.reduce((sum, size) => sum + size, total)
}
