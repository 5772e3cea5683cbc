/** Parses one expression of a workflow and finds the steps that it reads. */
import { ValueError } from '../../../expressions/budget.ts'
import { compileExpression, type Expression as CelExpression } from '../../../expressions/expression.ts'

export type Expression = CelExpression & {
  /** The steps that it reads through `steps.NAME`. `variables` leaves out `steps`. */
  readonly steps: ReadonlySet<string>
  /** The names that it reads through `memory.NAME`. */
  readonly recalled: ReadonlySet<string>
  /** Each use of one of `variables`, with the constant fields that follow it: `item.a[index]` is `['item', 'a']`. */
  readonly paths: readonly (readonly string[])[]
}

/** The error of a text function that got another kind of value. */
const needsText =
  /no matching overload[^(]*\b(?:split|contains|matches|trim|replace|substring|\w+sWith|extract\w*|from[A-Z]\w+)\(/

/** The fields of `steps.NAME`. */
const stepFields = ['output', 'result', 'status', 'error', 'items', 'files', 'text']

export function parseExpression(source: string): Expression {
  const steps = new Set<string>()
  const recalled = new Set<string>()
  const variables = new Set<string>()
  const paths: string[][] = []
  /** The `text` that belongs to an output which the expression uses as a whole. */
  let textOfOutput: string | undefined
  const expression = compileExpression(source, (variable, keys) => {
    const [step, field, member] = keys
    if (variable === 'output' && step === undefined) textOfOutput ??= 'text'
    if (variable === 'steps' && field === 'output' && member === undefined) textOfOutput ??= `steps.${step}.text`
    if (variable === 'step' && step !== 'dir' && step !== 'url')
      throw new ValueError('write step.dir or step.url; another step is steps.NAME')
    if (variable === 'memory' && step !== undefined) recalled.add(step)
    if (variable !== 'steps') {
      variables.add(variable)
      paths.push([variable, ...keys])
      return
    }
    if (step === undefined) throw new ValueError('name the step, as in steps.NAME or steps["NAME"]')
    if (field !== undefined && !stepFields.includes(field))
      throw new ValueError(`a step has no field "${field}"; use ${stepFields.join(', ')}`)
    steps.add(step)
  })
  const evaluate: Expression['evaluate'] = (given, budget) => {
    try {
      return expression.evaluate(given, budget)
    } catch (error) {
      if (textOfOutput === undefined || !(error instanceof ValueError) || !needsText.test(error.message)) throw error
      throw new ValueError(`${error.message}; for the text of a tool's result, write ${textOfOutput}`)
    }
  }
  return { ...expression, evaluate, variables, paths, steps, recalled }
}
