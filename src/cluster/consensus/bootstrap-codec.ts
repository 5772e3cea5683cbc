import { unreachable } from '../../std/assert.ts'
import { compareIds, isNodeId } from '../../model/ids.ts'
import type { ClusterId, NodeId } from '../../model/ids.ts'
import type { BootstrapMessage } from './bootstrap-messages.ts'
import type { Malformed } from '../../net/wire/frame.ts'
import { frameTypes } from '../../net/wire/frame-types.ts'
import { cutText, isText, pack, unpack } from '../../net/wire/pack.ts'

/** Encodes bootstrap messages. Decoding guarantees that voters are sorted and unique, and that texts are bounded. */
export function encodeBootstrapMessage(message: BootstrapMessage): { type: number; payload: Uint8Array } {
  const type = frameTypes[message.kind]
  switch (message.kind) {
    case 'form-propose':
      return { type, payload: pack([message.clusterId, message.voters]) }
    case 'form-promised':
    case 'formed':
      return { type, payload: pack([message.clusterId]) }
    case 'form-refused':
      return { type, payload: pack([cutText(message.why, whyCharsMax)]) }
    default:
      return unreachable(message)
  }
}

export function decodeBootstrapMessage(type: number, payload: Uint8Array): BootstrapMessage | Malformed {
  const fields = unpack(payload)
  if ('malformed' in fields) return fields
  const [first, second] = fields
  switch (type) {
    case frameTypes['form-propose']:
      if (isClusterId(first) && isVoterList(second)) return { kind: 'form-propose', clusterId: first, voters: second }
      break
    case frameTypes['form-promised']:
      if (isClusterId(first)) return { kind: 'form-promised', clusterId: first }
      break
    case frameTypes['form-refused']:
      if (isText(first, whyCharsMax)) return { kind: 'form-refused', why: first }
      break
    case frameTypes.formed:
      if (isClusterId(first)) return { kind: 'formed', clusterId: first }
      break
    default:
  }
  return { malformed: `frame type ${type} has an invalid payload` }
}

const whyCharsMax = 1000
/** Exceeds the number of voters in any cluster. */
const votersMax = 64
const clusterIdPattern = /^[0-9a-f-]{1,64}$/

function isClusterId(value: unknown): value is ClusterId {
  return typeof value === 'string' && clusterIdPattern.test(value)
}

function isVoterList(value: unknown): value is NodeId[] {
  if (!Array.isArray(value) || value.length === 0 || value.length > votersMax) return false
  const ids: readonly unknown[] = value
  return ids.every((id, at) => {
    const before = ids[at - 1]
    return typeof id === 'string' && isNodeId(id) && (typeof before !== 'string' || compareIds(before, id) < 0)
  })
}
