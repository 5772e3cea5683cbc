/** CEL's math extension. */
import { ValueError, type CostBudget } from '../budget.ts'
import { isLargeInteger } from '../value.ts'
import { extreme } from './collections.ts'
import { define, type Numeric } from './definition.ts'

/** Moves the decimal point in the number's text, because 1.005 * 100 is less than 100.5. */
function shift(value: number, places: number): number {
  const [digits, exponent] = value.toExponential().split('e')
  return Number(`${digits}e${Number(exponent) + places}`)
}

/** Halves round away from zero. */
function round(_: CostBudget, value: Numeric, digits: Numeric = 0): Numeric {
  const number = Number(value)
  const places = Number(digits)
  if (!Number.isInteger(places) || Math.abs(places) > 20)
    throw new ValueError('math.round() takes a whole number of decimals from -20 to 20')
  if (isLargeInteger(value) && places >= 0) return value
  if (!(Math.abs(number) < 1e21)) return number
  return Math.sign(number) * shift(Math.round(shift(Math.abs(number), places)), -places) + 0
}

const extremes = (name: string, sign: 1 | -1): ReturnType<typeof define> =>
  [
    define(3, `math.${name}(list): dyn`, 1, (budget, list: unknown[]) => extreme(budget, `math.${name}`, sign, list)),
    define(
      3,
      Array.from({ length: 7 }, (_, more) => `math.${name}(dyn, dyn${', dyn'.repeat(more)}): dyn`),
      2,
      (budget, ...values: unknown[]) => extreme(budget, `math.${name}`, sign, values),
    ),
  ].flat()

export const mathFunctions = [
  define(3, ['math.round(double): double', 'math.round(double, int): double'], 12, round),
  ...(['floor', 'ceil', 'trunc', 'sqrt'] as const).map((name) =>
    define(3, `math.${name}(double): double`, 0, (_, value: Numeric) =>
      name !== 'sqrt' && isLargeInteger(value) ? value : Math[name](Number(value)),
    ),
  ),
  define(3, 'math.abs(double): dyn', 0, (_, value: Numeric) => (value < 0 ? -value : value)),
  extremes('least', -1),
  extremes('greatest', 1),
].flat()
