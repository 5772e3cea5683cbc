import { OperatingError } from '../../../model/operating-error.ts'
import type { RequestContext } from '../../../model/identity/principal.ts'
import type { CommandName, InputOf, ResultOf } from '../../../state/machine/module.ts'
import { pause } from '../../../std/pause.ts'
import type { AuditRecorder } from '../audit/recorder.ts'
import type { GrantPorts } from './grant-holders.ts'
import type { authorizationState, NewGrant } from './state.ts'

/**
 * Changes and audits grants. It waits out an election, because many clients discard their tokens after any failed
 * refresh.
 */
export class GrantLog {
  readonly #ports: GrantLogPorts

  constructor(ports: GrantLogPorts) {
    this.#ports = ports
  }

  /** Every attempt has the same idempotency key, so that a node's own repeat does not count as the reuse of a code. */
  propose<Name extends CommandName<State>>(
    name: Name,
    input: InputOf<State['commands'][Name]>,
    patienceMs = defaultPatienceMs,
  ): Promise<ResultOf<State['commands'][Name]>> {
    const options = { idempotencyKey: this.#ports.random.uuid(), leastTimeoutMs: attemptMs }
    return this.#persist(() => this.#ports.state.propose(name, input, options), patienceMs)
  }

  catchUp(): Promise<void> {
    return this.#persist(() => this.#ports.state.barrier(attemptMs), defaultPatienceMs)
  }

  /** `reason` becomes the code of the audit record. */
  async end(id: string, grant: NewGrant, reason: string, address?: string): Promise<void> {
    if ((await this.propose('end', [id])).length > 0) this.record('grant.end', id, grant, { code: reason, address })
  }

  record(action: string, id: string, grant: NewGrant, { code, address }: Details): void {
    const context: RequestContext = { principal: { id: grant.principal, roles: [] }, ...(address && { address }) }
    const target = `${id} ${grant.endpoint} ${grant.client.documentUrl ?? grant.redirectUri} ${grant.client.name}`
    this.#ports.audit.record(context, { kind: 'change', action, target: target.slice(0, 512), outcome: 'ok', code })
  }

  async #persist<Result>(attempt: () => Promise<Result>, patienceMs: number): Promise<Result> {
    const { clock } = this.#ports
    const deadline = clock.monotonic() + patienceMs
    for (;;) {
      try {
        return await attempt()
      } catch (error) {
        if (!(error instanceof OperatingError && passingCodes.has(error.code)) || clock.monotonic() >= deadline)
          throw error
      }
      await pause(retryMs, { clock })
    }
  }
}

export type GrantLogPorts = Pick<GrantPorts, 'state' | 'clock' | 'random'> & {
  readonly audit: Pick<AuditRecorder, 'record'>
}
type State = typeof authorizationState
type Details = { readonly code?: string | undefined; readonly address?: string | undefined }

const passingCodes = new Set(['no-leader', 'no-quorum', 'outcome-unknown', 'timeout'])
const attemptMs = 2000
const retryMs = 100
/** Hosted clients wait about ten seconds for a token. */
const defaultPatienceMs = 7000
