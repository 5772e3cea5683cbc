/** Finds a `webhook.key` that cannot tell a repeat from a new event. */
import { compileExpression } from '../../../expressions/expression.ts'
import { splitTemplate } from '../../../expressions/template-syntax.ts'
import type { Problem } from '../definition/problems.ts'
import type { Definition } from '../definition/schema.ts'
import { schemeOf } from '../webhooks/schemes.ts'
import { expressionOf } from '../core/memory/orphans.ts'

export function* checkWebhookKey({ webhook }: Definition): Generator<Problem> {
  if (webhook?.key === undefined) return
  const { key, verify } = webhook
  const path = ['webhook', 'key']
  const headers = new Set<string | undefined>()
  const sources = key.includes('${{') ? splitTemplate(key).filter((_, index) => index % 2 === 1) : [key]
  const expressions = sources.map((source) =>
    compileExpression(source, (variable, [name]) => {
      if (variable === 'headers') headers.add(name)
    }),
  )
  if (expressions.every(({ variables, calls }) => variables.size === 0 && !calls.has('now')))
    yield { path, message: 'the key is the same for every delivery, so only the first one starts a run' }
  const { signedHeaders } = schemeOf(verify)
  for (const name of headers) {
    if (signedHeaders === null || signedHeaders.includes(name ?? '')) continue
    const what = name === undefined ? 'the headers' : `the header ${name}`
    yield {
      path,
      message: `the signature does not cover ${what}, so whoever captures a delivery can replay it as a new event`,
    }
  }
}

export const changedKeyWarning =
  'webhook.key changes how deliveries are identified, so a resend of an earlier one can start a second run'

export function changedKeyWarnings(stored: Definition | undefined, { webhook }: Definition): string[] {
  if (stored?.webhook === undefined || webhook === undefined) return []
  return expressionOf(stored.webhook.key ?? '') === expressionOf(webhook.key ?? '') ? [] : [changedKeyWarning]
}
