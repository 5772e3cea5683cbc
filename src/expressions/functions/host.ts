/** Functions that work together with the feature that evaluates the expression. */
import { DeliberateFailure, ValueError } from '../budget.ts'
import { define, type Numeric } from './definition.ts'

function unavailable(name: string): never {
  throw new ValueError(`${name}() is not available here`)
}

export const hostFunctions = [
  ...define(7, 'fail(string): dyn', 1, (_, message: string) => {
    throw new DeliberateFailure(message)
  }),
  ...define(3, 'now(): timestamp', 1, ({ host }) => new Date(host.now?.() ?? unavailable('now'))),
  ...define(
    3,
    'signalUrl(string): string',
    100,
    ({ host }, step: string) => host.signalUrl?.(step) ?? unavailable('signalUrl'),
  ),
  ...define(
    3,
    'signalUrl(string, int): string',
    100,
    ({ host }, step: string, item: Numeric) => host.signalUrl?.(`${step}[${item}]`) ?? unavailable('signalUrl'),
  ),
]
