/** Parses one expression of a workflow and finds the steps that it reads. */
import { ValueError } from '../../../expressions/budget.ts'
import { compileExpression, type Expression as CelExpression } from '../../../expressions/expression.ts'

export type Expression = CelExpression & {
  /** The steps that it reads through `steps.NAME`. `variables` leaves out `steps`. */
  readonly steps: ReadonlySet<string>
  /** Whether it reads `steps.NAME.items`, which needs feature level 3. */
  readonly readsItems: boolean
}

/** A node of feature level 2 cannot compile a definition that calls one of these. */
export const level3Calls: ReadonlySet<string> = new Set([
  ...'sum min max sort sortBy reverse distinct flatten slice first last range merge format encode decode'.split(' '),
  ...'round floor ceil trunc sqrt abs least greatest now signalUrl int(uint)'.split(' '),
  ...['int', 'timestamp'].map((name) => `${name}(google.protobuf.Timestamp)`),
  ...['string', 'duration'].map((name) => `${name}(google.protobuf.Duration)`),
])

const stepFields = ['output', 'result', 'status', 'error', 'items']

export function parseExpression(source: string): Expression {
  const steps = new Set<string>()
  const variables = new Set<string>()
  let readsItems = false
  const expression = compileExpression(source, (variable, [step, field]) => {
    if (variable !== 'steps') return void variables.add(variable)
    if (step === undefined) throw new ValueError('name the step, as in steps.NAME or steps["NAME"]')
    if (field !== undefined && !stepFields.includes(field))
      throw new ValueError(`a step has no field "${field}"; use ${stepFields.join(', ')}`)
    steps.add(step)
    readsItems ||= field === 'items'
  })
  return { ...expression, variables, steps, readsItems }
}
