/**
 * How a CEL function is declared. To add one, list it in a file of this folder and describe it in
 * docs/reference/expressions.md.
 */
import type { CostBudget } from '../budget.ts'

/** The feature levels that added to the syntax of expressions and workflows. New syntax takes the newest. */
export type SyntaxLevel = 2 | 3 | 7 | 8 | 9 | 13 | 14

export type CelFunction = {
  /** The feature level of the first release that had this overload. Above 3, only workflows may call it. */
  readonly level: SyntaxLevel
  /**
   * `name(TYPES): TYPE`, `TYPE.name(TYPES): TYPE` or `namespace.name(TYPES): TYPE`. The types are `string`, `bytes`,
   * `bool`, `int`, `uint`, `double`, `list`, `map`, `timestamp`, `duration` and `dyn`. JSON has one kind of number, so
   * `int` and `double` both accept a bigint or a number. A function replaces the library's function of the same
   * signature.
   */
  readonly signature: string
  /** The operations to charge before it runs. The operands start with the receiver, unless that is a namespace. */
  readonly cost: (...operands: never[]) => number
  /** Work that depends on more than the size of the operands is charged to the budget as it is done. */
  readonly run: (budget: CostBudget, ...operands: never[]) => unknown
}

export type Numeric = number | bigint

/** Returns one overload for each signature. They share the other members of `CelFunction`. */
export function define(
  level: SyntaxLevel,
  signatures: string | readonly string[],
  cost: number | CelFunction['cost'],
  run: CelFunction['run'],
): CelFunction[] {
  const costOf = typeof cost === 'number' ? () => cost : cost
  return [signatures].flat().map((signature) => ({ level, signature, cost: costOf, run }))
}
