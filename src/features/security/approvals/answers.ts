/** The outcomes of approved calls: sealed, and in the blob store if they are large. */
import type { BlobStore } from '../../../blobs/store.ts'
import type { Outcome } from '../../../mcp/calls/call.ts'
import { resultTypeOf } from '../../../mcp/protocol/modern.ts'
import { OperatingError, type ErrorCode } from '../../../model/operating-error.ts'
import type { ModuleHandle } from '../../../state/module-handle.ts'
import type { Sealer } from '../../../state/sealer.ts'
import { asJsonText } from '../../../std/json-text.ts'
import type { Log } from '../../../std/log/log.ts'
import type { Answer, Approval } from './core/approval.ts'
import type { approvalsState } from './state.ts'

const blobGroup = 'approvals'
const inlineLengthMax = 2048
const replicateTimeoutMs = 5000

/** Returns a function that unsubscribes from the state. */
export function registerApprovalBlobs(store: BlobStore, state: ModuleHandle<typeof approvalsState>): () => void {
  const { blobs } = state.tables
  const changed = store.register({
    referenced: { get: (key) => blobs.get(key)?.bytes, keys: () => blobs.keys() },
    ownsGroup: (group) => group === blobGroup,
    mayBeCommitted: () => false,
    graceMs: 10_000,
  })
  return state.watch(({ keys }) => changed(keys.blobs))
}

export type AnswersOptions = {
  readonly sealer: Pick<Sealer, 'sealSync' | 'open'>
  readonly blobs: Pick<BlobStore, 'write' | 'replicate' | 'read'>
  readonly log: Log
}

/** Stores the outcome of an approved call for retries, and turns an ended approval into what its caller gets. */
export class Answers {
  readonly #options: AnswersOptions

  constructor(options: AnswersOptions) {
    this.#options = options
  }

  async save(id: string, outcome: Outcome): Promise<Answer> {
    const { sealer, blobs, log } = this.#options
    const [kind, plain] = partsOf(outcome)
    const text = sealer.sealSync(plain, `approval/${id}`)
    if (text.length <= inlineLengthMax) return { kind, text }
    try {
      const blob = await blobs.write(`${blobGroup}/`, text)
      // Voters fetch what they lack once the reference is committed.
      await blobs
        .replicate(blob, replicateTimeoutMs)
        .catch((error: unknown) => log.warn('answer-not-stored', { error }))
      return { kind, blob }
    } catch (error) {
      log.warn('answer-not-stored', { error })
      return this.save(id, unknown('the approved call has run, but its answer could not be stored'))
    }
  }

  /** Rejects if no reachable node holds the answer. */
  async outcomeOf({ id, status, answer, decisions }: Approval): Promise<Outcome> {
    const { sealer, blobs } = this.#options
    const refused = (message: string, code: ErrorCode = 'denied'): Outcome => ({
      kind: 'rejected',
      error: new OperatingError(code, message, { details: { approval: id, status } }),
    })
    if (status === 'expired') return refused(`approval ${id} expired, and the call did not run`)
    if (status === 'rejected' || status === 'cancelled') {
      const { by, comment } = decisions.at(-1) ?? {}
      return refused(`approval ${id} was ${status}${by ? ` by ${by}` : ''}${comment ? `: ${comment}` : ''}`)
    }
    if (answer === null) return unknown(`the outcome of approval ${id} was not recorded; the call may have run`)
    const text = sealer.open('text' in answer ? answer.text : String(await blobs.read(answer.blob)), `approval/${id}`)
    if (answer.kind === 'unknown') return unknown(text)
    if (answer.kind === 'error') return { kind: 'error', error: asJsonText(text) }
    if (answer.kind !== 'refused') return { kind: 'result', result: asJsonText(text) }
    const { code, message } = JSON.parse(text) as Pick<OperatingError, 'code' | 'message'>
    return refused(`the approved call did not run: ${message}`, code)
  }
}

function partsOf(outcome: Outcome): [Answer['kind'], string] {
  switch (outcome.kind) {
    case 'result':
      return [resultTypeOf(outcome.result) === 'input_required' ? 'input' : 'result', outcome.result]
    case 'error':
      return ['error', outcome.error]
    case 'not-sent':
    case 'rejected':
      return ['refused', JSON.stringify({ code: outcome.error.code, message: outcome.error.message })]
    case 'unknown':
      return ['unknown', outcome.error.message]
    case 'cancelled':
    case 'left':
      return ['unknown', 'the approved call was interrupted and may have run']
  }
}

export function unknown(message: string): Outcome {
  return { kind: 'unknown', error: new OperatingError('outcome-unknown', message) }
}
