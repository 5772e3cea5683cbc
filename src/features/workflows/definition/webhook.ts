/** Compiles the expressions that turn the delivery of a webhook into the inputs of a run. */
import { ValueError } from '../../../expressions/budget.ts'
import { isInterpolated } from '../../../expressions/template-syntax.ts'
import type { LevelNeeds } from './level-needs.ts'
import type { Report } from './problems.ts'
import type { Definition } from './schema.ts'
import { compileTemplate, type Template } from './template.ts'

export type CompiledWebhook = { readonly when: Template; readonly inputs: Template }

export function compileWebhook({ webhook }: Definition, report: Report, needs: LevelNeeds): CompiledWebhook | null {
  if (webhook === undefined) return null
  const { when = true, inputs = 'body' } = webhook
  if (typeof when === 'string' && isInterpolated(when))
    report(['webhook', 'when'], 'text around "${{ }}" makes this a string; write the whole value as one expression')

  function compile(key: string, value: unknown): Template {
    const isBare = typeof value === 'string' && !value.includes('${{')
    return compileTemplate(isBare ? `\${{ ${value} }}` : value, ['webhook', key], {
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
  return { when: compile('when', when), inputs: compile('inputs', inputs) }
}
