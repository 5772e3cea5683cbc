import type { SessionOpening, SessionRecord, Subscription } from '../../../../model/client-session.ts'
import type { NodeId, ServerName, SessionId } from '../../../../model/ids.ts'
import { logLevels } from '../../../../model/log-level.ts'
import type { LogLevel } from '../../../../model/log-level.ts'
import type { CommandSpecs } from '../../../../state/machine/command-codec.ts'
import { isNode, isServer } from '../../../../state/machine/fields.ts'
import type { RecordCodec } from '../../../../state/machine/records.ts'
import {
  isSession,
  levelAt,
  openingFields,
  openingOf,
  sessionFields,
  sessionLength,
  sessionOf,
  subscriptionOf,
  touchedOf,
} from './session-fields.ts'

/** Client session commands and records, and their stored form. */
export type SessionCommand =
  /** Opens a session. Refused if the id exists or `clientSessionsMax` is reached. */
  | { readonly kind: 'session-open'; readonly session: SessionOpening }
  | { readonly kind: 'session-close'; readonly id: SessionId }
  /** Sessions used since the node's last report; at most `touchesMax`. Unknown ids are ignored. */
  | { readonly kind: 'session-touch'; readonly ids: readonly SessionId[] }
  | { readonly kind: 'session-level'; readonly id: SessionId; readonly level: LogLevel }
  /** Refused above `subscriptionsMax` per session. A repeated subscription succeeds. */
  | ({ readonly kind: 'session-subscribe'; readonly id: SessionId } & Subscription)
  | ({ readonly kind: 'session-unsubscribe'; readonly id: SessionId } & Subscription)
  /**
   * The node that holds the per-session connection to the server. Above `pinsMax`, the oldest pin is dropped. From
   * feature level 5, a move that had to wait for a leader says `since` when it applies.
   */
  | {
      readonly kind: 'session-pin'
      readonly id: SessionId
      readonly server: ServerName
      readonly node: NodeId
      readonly since?: number
    }

export const sessionCommands: CommandSpecs<SessionCommand> = {
  'session-open': {
    tag: 13,
    title: 'open session',
    fields: ({ session }) => openingFields(session),
    parse: (fields) => {
      const session = openingOf(fields)
      return session && { kind: 'session-open', session }
    },
  },
  'session-close': {
    tag: 14,
    title: 'close session',
    fields: ({ id }) => [id],
    parse: ([id, ...rest]) => (isSession(id) && rest.length === 0 ? { kind: 'session-close', id } : undefined),
  },
  'session-touch': {
    tag: 15,
    title: 'keep sessions',
    fields: ({ ids }) => [...ids],
    parse: (fields) => {
      const ids = touchedOf(fields)
      return ids && { kind: 'session-touch', ids }
    },
  },
  'session-level': {
    tag: 16,
    title: 'set the log level of a session',
    fields: ({ id, level }) => [id, logLevels.indexOf(level)],
    parse: (fields) => {
      const [id, place] = fields
      const level = levelAt(place)
      if (fields.length !== 2 || !isSession(id) || level === undefined) return undefined
      return { kind: 'session-level', id, level }
    },
  },
  'session-subscribe': {
    tag: 17,
    title: 'subscribe',
    fields: ({ id, server, uri }) => [id, server, uri],
    parse: (fields) => sessionSubscriptionOf('session-subscribe', fields),
  },
  'session-unsubscribe': {
    tag: 18,
    title: 'unsubscribe',
    fields: ({ id, server, uri }) => [id, server, uri],
    parse: (fields) => sessionSubscriptionOf('session-unsubscribe', fields),
  },
  'session-pin': {
    tag: 19,
    title: 'pin a session to a node',
    fields: ({ id, server, node, since }) => (since === undefined ? [id, server, node] : [id, server, node, since]),
    parse: sessionPinOf,
  },
}

export const sessionRecords: RecordCodec<SessionRecord> = {
  section: 9,
  seed: 7,
  key: ({ id }) => id,
  fields: sessionFields,
  parse: sessionOf,
  length: sessionLength,
}

function sessionSubscriptionOf(
  kind: 'session-subscribe' | 'session-unsubscribe',
  fields: readonly unknown[],
): SessionCommand | undefined {
  const [id, server, uri] = fields
  const subscription = subscriptionOf(server, uri)
  if (fields.length !== 3 || !isSession(id) || subscription === undefined) return undefined
  return { kind, id, ...subscription }
}

function sessionPinOf(fields: readonly unknown[]): SessionCommand | undefined {
  const [id, server, node, since] = fields
  const hasSince = typeof since === 'number'
  if (fields.length !== (hasSince ? 4 : 3) || !isSession(id) || !isServer(server) || !isNode(node)) return undefined
  return { kind: 'session-pin', id, server, node, ...(hasSince && { since }) }
}
