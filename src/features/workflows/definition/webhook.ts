/** Compiles the expressions that turn the delivery of a webhook into the inputs of a run. */
import { ValueError } from '../../../expressions/budget.ts'
import { isInterpolated } from '../../../expressions/template-syntax.ts'
import { isObject } from '../../../std/is-object.ts'
import { compileKey, type KeyTemplates } from './key.ts'
import type { LevelNeeds } from './level-needs.ts'
import type { Report } from './problems.ts'
import type { Definition } from './schema.ts'
import { compileTemplate, type Template } from './template.ts'

export type CompiledWebhook = {
  readonly when: Template
  readonly key: KeyTemplates | null
  readonly inputs: Template
  /** If the body itself becomes the inputs: the fields that the workflow uses. Null if it may use any. */
  readonly usedFields: ReadonlySet<string> | null
}

/** `reads` has the paths of all variables that the workflow's other expressions read. */
export function compileWebhook(
  definition: Definition,
  reads: Template['paths'],
  report: Report,
  needs: LevelNeeds,
): CompiledWebhook | null {
  const { webhook } = definition
  if (webhook === undefined) return null
  const { when = true, inputs = 'body' } = webhook
  if (typeof when === 'string' && isInterpolated(when))
    report(['webhook', 'when'], 'text around "${{ }}" makes this a string; write the whole value as one expression')

  function compile(field: string, value: unknown): Template {
    const isBare = typeof value === 'string' && !value.includes('${{')
    return compileTemplate(isBare ? `\${{ ${value} }}` : value, ['webhook', field], {
      stepNames: new Set(),
      report,
      needs,
      check({ steps, variables, calls }) {
        const unknown = steps.size > 0 ? 'steps' : [...variables].find((name) => name !== 'body' && name !== 'headers')
        if (unknown !== undefined) throw new ValueError(`unknown variable "${unknown}"; available here: body, headers`)
        if (calls.has('signalUrl')) throw new ValueError('signalUrl() needs a run; call it in a step')
      },
    })
  }
  const key = webhook.key === undefined ? null : compileKey(webhook.key, (value) => compile('key', value))
  const usedFields = webhook.inputs === undefined ? usedInputs(definition, reads) : null
  return { when: compile('when', when), key, inputs: compile('inputs', inputs), usedFields }
}

/** The inputs that are read or declared. Null if an expression reads `inputs` as a whole. */
function usedInputs({ inputs: schema = {} }: Definition, reads: Template['paths']): Set<string> | null {
  const { properties, required } = schema
  const names = new Set([
    ...(isObject(properties) ? Object.keys(properties) : []),
    ...(Array.isArray(required) ? required.map(String) : []),
  ])
  for (const [variable, name] of reads) {
    if (variable !== 'inputs') continue
    if (name === undefined) return null
    names.add(name)
  }
  return names
}
