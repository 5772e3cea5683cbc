/** Reads why a model has stopped. With any reason that is not named here, the reply may be partial. */
import { OperatingError } from '../../../model/operating-error.ts'

/** In lowercase and without separators, since gateways pass on each provider's own spelling. Some give no reason. */
const finished = /^(?:|stop|stopsequence|end|endturn|endofturn|eos|eostoken|completed?|finished|normal)$/
const calling = /^(?:toolcalls?|tooluse|functioncall)$/
const truncated = /^(?:length|modellength|maxtokens|maxoutputtokens|modelcontextwindowexceeded)$/
const refused = /^(?:contentfilter.*|refusal|guardrailintervened)$/

/** Throws `generation-failed` for a reply that has ended in any other way. */
export function endingOf(reason: string | null | undefined, callCount: number): 'finished' | 'truncated' {
  const given = reason?.slice(0, 200) ?? ''
  const name = given.toLowerCase().replaceAll(/[_ -]/g, '')
  if (finished.test(name) || (calling.test(name) && callCount > 0)) return 'finished'
  if (truncated.test(name)) return 'truncated'
  if (refused.test(name))
    throw new OperatingError('generation-failed', `the model refused: ${given.replaceAll('_', ' ')}`)
  const message = calling.test(name)
    ? "the model stopped to call a tool, but its reply has no call; check the endpoint's tool call parser"
    : `the model stopped early: ${given}; try again, or see what this finish reason means at your provider`
  throw new OperatingError('generation-failed', message, { retry: 'after' })
}
