/** Records the calls that a role denies before they reach the pipeline, at the gateway or as an operation. */
import { splitName } from '../../../mcp/routing/name-lookup.ts'
import { isWork } from '../../../mcp/routing/demand.ts'
import type { CallId, ServerName } from '../../../model/ids.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import type { RequestContext } from '../../../model/principal.ts'
import type { Invocation, Invoke } from '../../../operations/registry.ts'
import { toJsonText } from '../../../std/json-text.ts'
import type { Stage } from '../../../std/stage.ts'
import { promptGet, resourceRead } from '../../clients/resources/operations.ts'
import { toolCall } from '../../clients/tools/operations.ts'
import type { RecentCalls } from './recent-calls.ts'

export type DeniedCallsOptions = {
  readonly recent: Pick<RecentCalls, 'callEnded' | 'hasRecorded'>
  readonly nextCallId: () => CallId
  /** Whether the error stands in for a denial. */
  readonly isConcealed: (error: OperatingError) => boolean
}

const methodsOf = new Map([
  [toolCall.name, 'tools/call'],
  [promptGet.name, 'prompts/get'],
  [resourceRead.name, 'resources/read'],
])
const targetLengthMax = 2048

export class DeniedCalls {
  readonly #options: DeniedCallsOptions

  constructor(options: DeniedCallsOptions) {
    this.#options = options
  }

  /** The server is read from the name and not looked up, so that the record does not reveal what exists. */
  record(context: RequestContext, method: string, given: string, error = denialOf(context)): void {
    if (!isWork(method)) return
    const target = given.slice(0, targetLengthMax)
    const isRead = method === 'resources/read'
    const [{ server, own } = { server: '' as ServerName, own: target }] = isRead ? [] : splitName(target)
    const params = toJsonText(isRead ? { uri: target } : { name: own })
    this.#options.recent.callEnded(
      {
        call: { id: this.#options.nextCallId(), server, method, params, timeoutMs: null, origin: null, context },
        tool: null,
        outcome: { kind: 'rejected', error },
        durationMs: 0,
        node: null,
        attempts: [],
      },
      { hasPayloads: false },
    )
  }

  readonly recordOperations: Stage<Invoke> = (next) => (invocation) => {
    const method = methodsOf.get(invocation.operation.name)
    if (method === undefined) return next(invocation)
    return next(invocation).catch((error: unknown) => {
      if (error instanceof OperatingError) this.#failed(invocation, method, error)
      throw error
    })
  }

  #failed({ operation, input, context: { request } }: Invocation, method: string, error: OperatingError): void {
    const { recent, isConcealed } = this.#options
    const target = input?.[operation.entry?.field ?? '']
    if (typeof target !== 'string' || recent.hasRecorded(error)) return
    if (isConcealed(error)) this.record(request, method, target)
    else if (error.code === 'denied') this.record(request, method, target, error)
  }
}

function denialOf({ principal }: RequestContext): OperatingError {
  return new OperatingError('denied', `no role of ${principal?.id} allows this; "quorate whoami" shows its rights`)
}
