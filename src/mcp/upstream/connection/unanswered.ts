import { OperatingError } from '../../../model/operating-error.ts'

/** How a request ends that its server does not answer. `clause` says why; it goes on behind the server's name. */
type Unanswered<Kind> = { readonly kind: Kind; readonly error: OperatingError }

/** It provably never reached the server, so another may be asked. */
export function notSent(server: string, clause: string): Unanswered<'not-sent'> {
  const error = new OperatingError('server-unavailable', `server ${server} ${clause}`, { retry: 'elsewhere' })
  return { kind: 'not-sent', error }
}

/** It may have been done. */
export function unknownOutcome(server: string, clause: string): Unanswered<'unknown'> {
  return { kind: 'unknown', error: new OperatingError('outcome-unknown', `server ${server} ${clause}`) }
}

/** The server responded, but the response exceeded the size limit. */
export function oversized(server: string, clause: string): Unanswered<'unknown'> {
  const details = { limit: 'messageBytesMax' }
  return { kind: 'unknown', error: new OperatingError('outcome-unknown', `server ${server} ${clause}`, { details }) }
}
