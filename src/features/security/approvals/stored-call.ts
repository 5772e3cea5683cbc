/** The sealed form of a held call. Its arguments may hold secrets, so they enter the log only encrypted. */
import type { Call } from '../../../mcp/calls/call.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import type { Sealer } from '../../../state/sealer.ts'
import { asJsonText } from '../../../std/json/json-text.ts'
import type { Approval } from './core/approval.ts'

export type StoredCall = Omit<Call, 'id'> & {
  /** Says which arguments are `writeOnly`, also while no node lists the tool. */
  readonly inputSchema?: unknown
}

const schemaLengthMax = 64 * 1024

/** `inputSchema` is undefined if it is not to be stored. */
export function sealCall(sealer: Pick<Sealer, 'seal'>, id: string, call: Call, inputSchema: unknown): Promise<string> {
  const { id: _, stepFiles: _files, params, ...rest } = call
  // The params follow as they are, because escaping them could double their size.
  return sealer.seal(
    `${JSON.stringify({ ...rest, inputSchema: storedSchema(inputSchema) })}\n${params}`,
    `approval/${id}`,
  )
}

/** Null if it was dropped, or if the state was restored without its secrets. */
export function openCall(sealer: Pick<Sealer, 'open'>, { id, call }: Approval): StoredCall | null {
  if (call === null) return null
  try {
    const text = sealer.open(call, `approval/${id}`)
    const end = text.indexOf('\n')
    const rest = JSON.parse(text.slice(0, end)) as Omit<StoredCall, 'params'>
    return { ...rest, params: asJsonText(text.slice(end + 1)) }
  } catch (error) {
    if (error instanceof OperatingError) return null
    throw error
  }
}

function storedSchema(inputSchema: unknown): unknown {
  if (inputSchema === undefined) return undefined
  const text = JSON.stringify(inputSchema)
  if (!text.includes('"writeOnly":true')) return {}
  return text.length > schemaLengthMax ? undefined : inputSchema
}
