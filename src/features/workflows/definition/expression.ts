/** Parses one expression of a workflow and finds the steps that it reads. */
import { ValueError } from '../../../expressions/budget.ts'
import { compileExpression, type Expression as CelExpression } from '../../../expressions/expression.ts'
import { stepFieldLevels, type LevelNeeds } from './level-needs.ts'

export type Expression = CelExpression & {
  /** The steps that it reads through `steps.NAME`. `variables` leaves out `steps`. */
  readonly steps: ReadonlySet<string>
  /** The names that it reads through `memory.NAME`. */
  readonly recalled: ReadonlySet<string>
  /** Each use of one of `variables`, with the constant fields that follow it: `item.a[index]` is `['item', 'a']`. */
  readonly paths: readonly (readonly string[])[]
  /** The levels of its functions, and of the fields of steps that it reads. */
  readonly needs: LevelNeeds
}

/** The error of a text function that got another kind of value. */
const needsText =
  /no matching overload[^(]*\b(?:split|contains|matches|trim|replace|substring|\w+sWith|extract\w*|from[A-Z]\w+)\(/

/** `NAME.FIELD` or `NAME["FIELD"]`, also in their optional forms. */
const fieldOfName = /(?<![.\w])(\w+)\s*(?:\.\??\s*(\w+)|\[\??\s*["'](\w+)["'])/g

export function parseExpression(source: string): Expression {
  const steps = new Set<string>()
  const recalled = new Set<string>()
  const variables = new Set<string>()
  const paths: string[][] = []
  const fields = new Set<string>()
  let readsWholeStep = false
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
    if (field !== undefined && !stepFieldLevels.has(field))
      throw new ValueError(`a step has no field "${field}"; use ${[...stepFieldLevels.keys()].join(', ')}`)
    steps.add(step)
    readsWholeStep ||= field === undefined
    if (field !== undefined) fields.add(field)
  })
  // `cel.bind` or a macro can give a step another name.
  if (readsWholeStep)
    for (const [, name = '', dotted, quoted = ''] of source.matchAll(fieldOfName))
      if (!expression.variables.has(name)) fields.add(dotted ?? quoted)
  const needs: LevelNeeds = new Map()
  for (const [field, level] of stepFieldLevels) if (fields.has(field)) needs.set(`the step field "${field}"`, level)
  for (const [name, level] of expression.calls) needs.set(`the function "${name}"`, level)
  const evaluate: Expression['evaluate'] = (given, budget) => {
    try {
      return expression.evaluate(given, budget)
    } catch (error) {
      if (textOfOutput === undefined || !(error instanceof ValueError) || !needsText.test(error.message)) throw error
      throw new ValueError(`${error.message}; for the text of a tool's result, write ${textOfOutput}`)
    }
  }
  return { ...expression, evaluate, variables, paths, steps, recalled, needs }
}
