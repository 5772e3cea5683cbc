import { OperatingError } from '../../../model/operating-error.ts'
import type { Draining } from './draining.ts'

/** Sends a client request to another node once this one is drained. Operator requests do not call this. */
export function refuseIfDrained(node: string, { accepts }: Pick<Draining, 'accepts'>): void {
  if (accepts === 'everything' || accepts === 'known-sessions') return
  const message = `node ${node} is drained; send the request to another node`
  throw new OperatingError('draining', message, { retry: 'elsewhere', retryAfterMs: 1000 })
}
