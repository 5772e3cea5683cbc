/** Parses one expression of a workflow and finds the steps that it reads. */
import { ValueError } from '../../../expressions/budget.ts'
import { compileExpression, type Expression as CelExpression } from '../../../expressions/expression.ts'

export type Expression = CelExpression & {
  /** The steps that it reads through `steps.NAME`. `variables` leaves out `steps`. */
  readonly steps: ReadonlySet<string>
  /** The fields of steps that it reads and that need feature level 3. */
  readonly level3Fields: ReadonlySet<string>
  /** Whether it reads `text` or `steps.NAME.text`, which need feature level 7. */
  readonly readsText: boolean
}

/** A node of feature level 2 cannot compile a definition that calls one of these. */
export const level3Calls: ReadonlySet<string> = new Set([
  ...'sum min max sort sortBy reverse distinct flatten slice first last range merge format encode decode'.split(' '),
  ...'round floor ceil trunc sqrt abs least greatest now signalUrl int(uint)'.split(' '),
  ...['int', 'timestamp'].map((name) => `${name}(google.protobuf.Timestamp)`),
  ...['string', 'duration'].map((name) => `${name}(google.protobuf.Duration)`),
])

const stepFields = ['output', 'result', 'status', 'error', 'items', 'files', 'text']

/** The error of a text function that got another kind of value. */
const needsText =
  /no matching overload[^(]*\b(?:split|contains|matches|trim|replace|substring|\w+sWith|extract\w*|from[A-Z]\w+)\(/

/** `NAME.text` or `NAME["text"]`, also in their optional forms. */
const textOfName = /(?<![.\w])(\w+)\s*(?:\.\??\s*text\b|\[\??\s*["']text["'])/g

export function parseExpression(source: string): Expression {
  const steps = new Set<string>()
  const variables = new Set<string>()
  const level3Fields = new Set<string>()
  let readsText = false
  let readsWholeStep = false
  /** The `text` that belongs to an output which the expression uses as a whole. */
  let textOfOutput: string | undefined
  const expression = compileExpression(source, (variable, [step, field, member]) => {
    readsText ||= variable === 'text' || (variable === 'steps' && field === 'text')
    if (variable === 'output' && step === undefined) textOfOutput ??= 'text'
    if (variable === 'steps' && field === 'output' && member === undefined) textOfOutput ??= `steps.${step}.text`
    if (variable === 'step') {
      if (step !== 'dir' && step !== 'url')
        throw new ValueError('write step.dir or step.url; another step is steps.NAME')
      level3Fields.add(step)
    }
    if (variable !== 'steps') return void variables.add(variable)
    if (step === undefined) throw new ValueError('name the step, as in steps.NAME or steps["NAME"]')
    if (field !== undefined && !stepFields.includes(field))
      throw new ValueError(`a step has no field "${field}"; use ${stepFields.join(', ')}`)
    steps.add(step)
    readsWholeStep ||= field === undefined
    if (field === 'items' || field === 'files') level3Fields.add(field)
  })
  // `cel.bind` or a macro can give a step another name.
  const isBound = ([, name = '']: RegExpExecArray): boolean => !expression.variables.has(name)
  readsText ||= readsWholeStep && [...source.matchAll(textOfName)].some(isBound)
  const evaluate: Expression['evaluate'] = (given, budget) => {
    try {
      return expression.evaluate(given, budget)
    } catch (error) {
      if (textOfOutput === undefined || !(error instanceof ValueError) || !needsText.test(error.message)) throw error
      throw new ValueError(`${error.message}; for the text of a tool's result, write ${textOfOutput}`)
    }
  }
  return { ...expression, evaluate, variables, steps, level3Fields, readsText }
}
