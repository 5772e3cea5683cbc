import { OperatingError } from '../../model/operating-error.ts'
import type { Principal } from '../../model/principal.ts'
import type { RunSpec } from './state/records.ts'

/** A run belongs to the principal that its steps act as. Undefined if there is no such run. */
export function isRunOf(spec: RunSpec | undefined, principal: Principal): boolean | undefined {
  return spec && spec.context.principal?.id === principal.id
}

export function runNotFound(id: string): OperatingError {
  return new OperatingError(
    'not-found',
    `run ${JSON.stringify(id)} not found; finished runs are kept for a limited time`,
  )
}

export function invalidSignalUrl(): OperatingError {
  return new OperatingError('not-found', 'the signal URL is not valid, or its run has been deleted')
}
