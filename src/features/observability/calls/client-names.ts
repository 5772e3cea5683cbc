/** Names the MCP client that makes a call. */
import type { Call } from '../../../mcp/calls/call.ts'
import type { Receive } from '../../../mcp/calls/stages.ts'
import type { SessionId } from '../../../model/ids.ts'
import { jsonScalarAt, type JsonText } from '../../../std/json/json-text.ts'
import type { Stage } from '../../../std/stage.ts'
import { maskedText } from './call-texts.ts'

const lengthMax = 80
const cachedMax = 256

export class ClientNames {
  readonly #infoOf: (session: SessionId) => JsonText | undefined
  readonly #names = new Map<JsonText, string>()

  constructor(infoOf: (session: SessionId) => JsonText | undefined) {
    this.#infoOf = infoOf
  }

  /** Looks the client up when the call begins, because its session may end before the call does. */
  readonly note: Stage<Receive> = (next) => (call, caller, delivery) => {
    delivery.client = this.of(call.origin?.session, call.client)
    return next(call, caller, delivery)
  }

  /** The name and version that the client has declared. */
  of(session: SessionId | undefined, envelope: Call['client']): string | undefined {
    const info = session === undefined ? envelope?.clientInfo : this.#infoOf(session)
    if (info === undefined) return undefined
    let name = this.#names.get(info)
    if (name === undefined) {
      const parts = [jsonScalarAt(info, 'name'), jsonScalarAt(info, 'version')]
      name = maskedText(parts.filter((part) => typeof part === 'string').join(' '), lengthMax)
      if (this.#names.size >= cachedMax) this.#names.clear()
      this.#names.set(info, name)
    }
    return name || undefined
  }
}
