/** Every function that an expression can call, with its cost. A test checks that none of the library's is missing. */
import { costPerCharacter } from '../budget.ts'
import { isNumber, kindOf } from '../value.ts'
import { collectionFunctions } from './collections.ts'
import { csvFunctions } from './csv.ts'
import type { CelFunction } from './definition.ts'
import { encodingFunctions } from './encodings.ts'
import { formatFunctions } from './format.ts'
import { groupingFunctions } from './grouping.ts'
import { hostFunctions } from './host.ts'
import { markdownFunctions } from './markdown.ts'
import { mathFunctions } from './math.ts'
import { patternFunctions } from './patterns.ts'
import { pythonFunctions } from './python.ts'
import { quotingFunctions } from './quoting.ts'
import { stringFunctions } from './strings.ts'
import { timeFormatFunctions } from './time-format.ts'
import { timeFunctions } from './time.ts'
import { yamlFunctions } from './yaml.ts'

/**
 * The library's functions that stay, all linear, with their cost per character or byte of a string or bytes operand.
 */
export const libraryCosts: ReadonlyMap<string, number> = new Map([
  ...rate(0, 'dyn type size at of none hasValue value getHours getMinutes getSeconds getMilliseconds'),
  ...rate(costPerCharacter, 'startsWith endsWith bool int uint'),
  ...rate(2 * costPerCharacter, 'string bytes trim base64'),
  ...rate(4 * costPerCharacter, 'double hex lowerAscii upperAscii'),
])

function rate(cost: number, names: string): [string, number][] {
  return names.split(' ').map((name) => [name, cost])
}

/** The value of a name such as `math`. */
export class Namespace {
  readonly name: string

  constructor(name: string) {
    this.name = name
  }
}

export const namespaces = ['math', 'lists', 'base64', 'regex']

export type Overload = CelFunction & {
  readonly name: string
  /** A type, a namespace, or undefined for a global function. */
  readonly receiver: string | undefined
  readonly parameters: readonly string[]
  readonly result: string
}

export const overloads: readonly Overload[] = [
  ...stringFunctions,
  ...formatFunctions,
  ...encodingFunctions,
  ...collectionFunctions,
  ...mathFunctions,
  ...timeFunctions,
  ...hostFunctions,
  ...groupingFunctions,
  ...patternFunctions,
  ...csvFunctions,
  ...markdownFunctions,
  ...yamlFunctions,
  ...pythonFunctions,
  ...quotingFunctions,
  ...timeFormatFunctions,
].map((definition) => {
  const [, receiver, name = '', list = '', result = ''] =
    /^(?:(\w+)\.)?(\w+)\((.*)\): (\w+)$/.exec(definition.signature) ?? []
  return { ...definition, name, receiver, parameters: list === '' ? [] : list.split(', '), result }
})

/** Frozen. A function of `overloads` that is not listed here needs feature level 7. */
const namesUpToLevel6 = new Set(
  `size contains indexOf lastIndexOf substring split replace matches join format fromJson json toJson encode decode
  sum min max sort reverse distinct flatten slice first last range merge round floor ceil trunc sqrt abs least greatest
  int string timestamp duration now signalUrl getFullYear getMonth getDayOfYear getDayOfMonth getDate getDayOfWeek
  getHours getMinutes getSeconds getMilliseconds`.split(/\s+/),
)

/** By their names in `Expression.calls`. */
export const level7Calls: ReadonlySet<string> = new Set([
  'groupBy',
  'indexBy',
  ...overloads
    .map(({ name, receiver }) => (receiver === 'regex' ? `regex.${name}` : name))
    .filter((name) => !namesUpToLevel6.has(name)),
])

const byName = new Map<string, { overload: Overload; types: readonly string[] }[]>()
for (const overload of overloads) {
  const { name, receiver, parameters } = overload
  const types = receiver === undefined ? parameters : [receiver, ...parameters]
  byName.set(name, [...(byName.get(name) ?? []), { overload, types }])
}

function isOfType(value: unknown, type: string): boolean {
  if (type === 'dyn') return true
  if (type === 'int' || type === 'double') return isNumber(value)
  return (value instanceof Namespace ? value.name : kindOf(value)) === type
}

/** The operands of a method start with its receiver. */
export function findOverload(name: string, isMethod: boolean, operands: readonly unknown[]): Overload | undefined {
  return byName
    .get(name)
    ?.find(
      ({ overload, types }) =>
        (overload.receiver !== undefined) === isMethod &&
        types.length === operands.length &&
        types.every((type, index) => isOfType(operands[index], type)),
    )?.overload
}
