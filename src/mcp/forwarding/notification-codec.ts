import { unreachable } from '../../std/assert.ts'
import { asJsonText } from '../../std/json/json-text.ts'
import type { QueuedNotification, QueuePosition } from '../calls/call.ts'
import { isServerName, isSessionId } from '../../model/ids.ts'
import type { SessionId } from '../../model/ids.ts'
import type { Malformed } from '../../net/wire/frame.ts'
import { frameTypes } from '../../net/wire/frame-types.ts'
import { isIndex, pack, unpack } from '../../net/wire/pack.ts'
import type { PackedValue } from '../../net/wire/pack.ts'

/**
 * The frames between the node that holds a notification queue and the node that holds the client's stream. The first
 * field of each is `reading`, the reader number that the stream's node assigned.
 */
export type QueueMessage =
  /** The fields are those of `QueueOpening`. */
  | {
      readonly kind: 'mail-open'
      readonly reading: number
      readonly session: SessionId
      readonly position: QueuePosition | null
      readonly isFresh: boolean
      readonly isReconnect: boolean
    }
  /** The response to `mail-open`. It gives the starting position and precedes all notifications. */
  | { readonly kind: 'mail-opened'; readonly reading: number; readonly position: QueuePosition }
  | {
      readonly kind: 'mail'
      readonly reading: number
      readonly epoch: number
      readonly notification: QueuedNotification
    }
  /** Notifications could not be sent. Nothing more follows until the queue is reopened. */
  | { readonly kind: 'mail-behind'; readonly reading: number }
  /** Another reader of the session has taken over. */
  | { readonly kind: 'mail-displaced'; readonly reading: number }
  /** `arrived` is the `seq` of the last notification received, or null if no position arrived. */
  | { readonly kind: 'mail-close'; readonly reading: number; readonly arrived: number | null }

export function encodeQueueMessage(message: QueueMessage): { type: number; payload: Uint8Array } {
  return { type: frameTypes[message.kind], payload: pack([message.reading, ...fieldsOf(message)]) }
}

export function decodeQueueMessage(type: number, payload: Uint8Array): QueueMessage | Malformed {
  const fields = unpack(payload)
  if ('malformed' in fields) return fields
  const [reading, ...rest] = fields
  const message = isIndex(reading) ? messageOf(type, reading, rest) : null
  return message ?? { malformed: `frame type ${type}: bad fields` }
}

function fieldsOf(message: QueueMessage): readonly PackedValue[] {
  switch (message.kind) {
    case 'mail-open': {
      const { session, position, isFresh, isReconnect } = message
      return [session, isFresh, isReconnect, position?.epoch ?? null, position?.seq ?? null]
    }
    case 'mail-opened':
      return [message.position.epoch, message.position.seq]
    case 'mail':
      return [message.epoch, message.notification.seq, message.notification.server, message.notification.message]
    case 'mail-close':
      return [message.arrived]
    case 'mail-behind':
    case 'mail-displaced':
      return []
    default:
      return unreachable(message)
  }
}

function messageOf(type: number, reading: number, fields: readonly unknown[]): QueueMessage | null {
  const [a, b, c, d, e] = fields
  switch (type) {
    case frameTypes['mail-open']: {
      if (typeof a !== 'string' || !isSessionId(a)) return null
      if (typeof b !== 'boolean' || typeof c !== 'boolean') return null
      const opening = { kind: 'mail-open' as const, reading, session: a, isFresh: b, isReconnect: c }
      if (d === null) return { ...opening, position: null }
      return isIndex(d) && isIndex(e) ? { ...opening, position: { epoch: d, seq: e } } : null
    }
    case frameTypes['mail-opened']:
      return isIndex(a) && isIndex(b) ? { kind: 'mail-opened', reading, position: { epoch: a, seq: b } } : null
    case frameTypes.mail: {
      if (!isIndex(a) || !isIndex(b) || typeof d !== 'string') return null
      if (typeof c !== 'string' || !isServerName(c)) return null
      return { kind: 'mail', reading, epoch: a, notification: { seq: b, server: c, message: asJsonText(d) } }
    }
    case frameTypes['mail-behind']:
      return { kind: 'mail-behind', reading }
    case frameTypes['mail-displaced']:
      return { kind: 'mail-displaced', reading }
    case frameTypes['mail-close']:
      return a === null || isIndex(a) ? { kind: 'mail-close', reading, arrived: a } : null
    default:
      return null
  }
}
