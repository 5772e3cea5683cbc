/** Functions whose value comes from the feature that evaluates the expression. */
import { ValueError } from '../budget.ts'
import { define, type Numeric } from './definition.ts'

function unavailable(name: string): never {
  throw new ValueError(`${name}() is not available here`)
}

export const hostFunctions = [
  ...define('now(): timestamp', 1, ({ host }) => new Date(host.now?.() ?? unavailable('now'))),
  ...define(
    'signalUrl(string): string',
    100,
    ({ host }, step: string) => host.signalUrl?.(step) ?? unavailable('signalUrl'),
  ),
  ...define(
    'signalUrl(string, int): string',
    100,
    ({ host }, step: string, item: Numeric) => host.signalUrl?.(`${step}[${item}]`) ?? unavailable('signalUrl'),
  ),
]
