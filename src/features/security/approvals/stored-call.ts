/** The sealed form of a held call. Its arguments may hold secrets, so they enter the log only encrypted. */
import type { Call } from '../../../mcp/calls/call.ts'
import type { Sealer } from '../../../state/sealer.ts'
import { asJsonText } from '../../../std/json-text.ts'
import type { Approval } from './core/approval.ts'

export type StoredCall = Omit<Call, 'id'>

export function sealCall(sealer: Pick<Sealer, 'seal'>, id: string, call: Call): Promise<string> {
  const { id: _, params, ...rest } = call
  // The params follow as they are, because escaping them could double their size.
  return sealer.seal(`${JSON.stringify(rest)}\n${params}`, `approval/${id}`)
}

/** Null if it was dropped. Throws if this node cannot decrypt it. */
export function openCall(sealer: Pick<Sealer, 'open'>, { id, call }: Approval): StoredCall | null {
  if (call === null) return null
  const text = sealer.open(call, `approval/${id}`)
  const end = text.indexOf('\n')
  return { ...(JSON.parse(text.slice(0, end)) as Omit<StoredCall, 'params'>), params: asJsonText(text.slice(end + 1)) }
}
