/** Functions whose value comes from the feature that evaluates the expression. */
import { ValueError } from '../budget.ts'
import { define } from './definition.ts'

function unavailable(name: string): never {
  throw new ValueError(`${name}() is not available here`)
}

export const hostFunctions = [
  ...define('now(): timestamp', 1, ({ host }) => new Date(host.now?.() ?? unavailable('now'))),
]
