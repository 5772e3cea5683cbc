import { decodeTermStarts, encodeTermStarts } from '../../model/cluster/term-starts.ts'
import { assert, unreachable } from '../../std/assert.ts'
import { entryKinds } from '../raft/entry.ts'
import type { Entry, Index, Term } from '../raft/entry.ts'
import type { ConfigurationChange } from '../raft/configuration.ts'
import type { LeaderClaim } from '../raft/histories.ts'
import type { Message, MessageBody, ProposalContent, RefusalReason } from '../raft/messages.ts'
import { isDirectoryId, isNodeId } from '../../model/ids.ts'
import type { DirectoryId, NodeId, ProposalId } from '../../model/ids.ts'
import type { Malformed } from '../../net/wire/frame.ts'
import { frameTypes } from '../../net/wire/frame-types.ts'
import { copyBytes, isIndex, pack, unpack } from '../../net/wire/pack.ts'
import type { PackedValue } from '../../net/wire/pack.ts'
import type { Command } from './thread-messages.ts'

/**
 * Encodes Raft messages, with one frame type per kind and the payload `[term, ...fields]`. The connection implies the
 * sender and receiver, and `prevIndex` implies the entry indexes. Decoded messages are well-formed (R13 in
 * raft/raft.ts): integers are safe, and entry terms never decrease or exceed the sender's. Entry data is copied, so
 * that the log does not keep whole frames alive.
 */
export function encodeMessage(message: Message): { type: number; payload: Uint8Array } {
  return { type: frameTypes[message.kind], payload: pack([message.term, ...fieldsOf(message)]) }
}

export function decodeMessage(type: number, payload: Uint8Array, envelope: Envelope): Message | Malformed {
  const fields = unpack(payload)
  if ('malformed' in fields) return fields
  const term = fields[0]
  if (!isIndex(term)) return { malformed: `frame type ${type}: term` }
  const body = bodyOf(type, term, fields)
  if (body === null) return { malformed: `frame type ${type} has an invalid payload` }
  return { from: envelope.from, to: envelope.to, directory: envelope.directory, term, ...body }
}

/** What the connection says about a message. */
type Envelope = { readonly from: NodeId; readonly to: NodeId; readonly directory?: DirectoryId | undefined }

/** Encodes forwarded commands of one term as `[term, [id, data, id, data, ...]]`. */
export function encodeProposals(term: Term, commands: readonly Command[]): { type: number; payload: Uint8Array } {
  const fields: PackedValue[] = []
  for (const { id, data } of commands) fields.push(id, data)
  return { type: frameTypes.proposals, payload: pack([term, fields]) }
}

/** Returns one `propose` message per command. Their data shares one copy of the payload. */
export function decodeProposals(payload: Uint8Array, { from, to, directory }: Envelope): Message[] | Malformed {
  const fields = unpack(copyBytes(payload))
  if ('malformed' in fields) return fields
  const [term, commands] = fields
  if (!isIndex(term) || !Array.isArray(commands)) return { malformed: 'proposals: invalid term or list' }
  const messages: Message[] = []
  for (let at = 0; at < commands.length; at += 2) {
    const id: unknown = commands[at]
    const data: unknown = commands[at + 1]
    if (!isProposalId(id) || !(data instanceof Uint8Array)) return { malformed: 'proposals: invalid id or command' }
    messages.push({ from, to, directory, term, kind: 'propose', id, content: { kind: 'command', data } })
  }
  return messages
}

function fieldsOf(message: Message): readonly PackedValue[] {
  switch (message.kind) {
    case 'pre-vote-request':
      return [message.lastIndex, message.lastTerm]
    case 'vote-request':
      return [message.lastIndex, message.lastTerm, message.transfer]
    case 'pre-vote-response':
    case 'vote-response':
      return [message.granted]
    case 'append-request':
      return [
        message.prevIndex,
        message.prevTerm,
        message.commit,
        packEntries(message.prevIndex, message.entries),
        ...packClaim(message),
      ]
    case 'append-accepted':
      return [message.match]
    case 'append-rejected':
      return [message.prevIndex, message.hintIndex, message.hintTerm]
    case 'heartbeat-request':
      return [message.commit, message.read, message.match, ...packClaim(message)]
    case 'heartbeat-response':
      if (message.syncTicks !== undefined)
        return [message.read, message.isDiskFull, message.honorsLease === true, message.syncTicks]
      return [message.read, message.isDiskFull, ...(message.honorsLease === true ? [true] : [])]
    case 'propose':
      return [message.id, packContent(message.content)]
    case 'propose-refused':
      return [message.id, message.why]
    case 'read-request':
    case 'read-refused':
      return [message.id]
    case 'read-response':
      return [message.id, message.index, ...packClaim(message)]
    case 'snapshot-installed':
      return [message.index]
    case 'timeout-now':
    case 'history-request':
      return []
    case 'recovery-request':
      return message.isEmpty === true ? [message.nonce, true] : [message.nonce]
    case 'recovery-response':
      return [message.nonce, message.index]
    default:
      return unreachable(message)
  }
}

/** Returns null if malformed. Trailing fields come from newer versions and are ignored. */
function bodyOf(type: number, term: Term, fields: readonly unknown[]): MessageBody | null {
  const [, a, b, c, d, e, f] = fields
  switch (type) {
    case frameTypes['pre-vote-request']:
      return isIndex(a) && isIndex(b) ? { kind: 'pre-vote-request', lastIndex: a, lastTerm: b } : null
    case frameTypes['vote-request']:
      if (!isIndex(a) || !isIndex(b) || typeof c !== 'boolean') return null
      return { kind: 'vote-request', lastIndex: a, lastTerm: b, transfer: c }
    case frameTypes['pre-vote-response']:
      return typeof a === 'boolean' ? { kind: 'pre-vote-response', granted: a } : null
    case frameTypes['vote-response']:
      return typeof a === 'boolean' ? { kind: 'vote-response', granted: a } : null
    case frameTypes['append-request']: {
      if (!isIndex(a) || !isIndex(b) || !isIndex(c) || !Array.isArray(d) || b > term) return null
      const entries = unpackEntries({ prevIndex: a, prevTerm: b, term, packed: d })
      return entries && { kind: 'append-request', prevIndex: a, prevTerm: b, commit: c, entries, ...unpackClaim(e, f) }
    }
    case frameTypes['append-accepted']:
      return isIndex(a) ? { kind: 'append-accepted', match: a } : null
    case frameTypes['append-rejected']:
      if (!isIndex(a) || !isIndex(b) || !isIndex(c)) return null
      return { kind: 'append-rejected', prevIndex: a, hintIndex: b, hintTerm: c }
    case frameTypes['heartbeat-request']:
      if (!isIndex(a) || !isIndex(b) || !isIndex(c)) return null
      return { kind: 'heartbeat-request', commit: a, read: b, match: c, ...unpackClaim(d, e) }
    case frameTypes['history-request']:
      return { kind: 'history-request' }
    case frameTypes['heartbeat-response']:
      // A missing disk flag means that the disk has space.
      if (!isIndex(a) || !(b === undefined || typeof b === 'boolean')) return null
      return {
        kind: 'heartbeat-response',
        read: a,
        isDiskFull: b ?? false,
        ...(c === true && { honorsLease: true }),
        ...(typeof c === 'boolean' && isIndex(d) && { syncTicks: d }),
      }
    case frameTypes.propose: {
      const content = unpackContent(b)
      return isProposalId(a) && content !== null ? { kind: 'propose', id: a, content } : null
    }
    case frameTypes['propose-refused']:
      return isProposalId(a) && typeof b === 'string' ? { kind: 'propose-refused', id: a, why: refusalReason(b) } : null
    case frameTypes['read-request']:
      return isIndex(a) ? { kind: 'read-request', id: a } : null
    case frameTypes['read-refused']:
      return isIndex(a) ? { kind: 'read-refused', id: a } : null
    case frameTypes['read-response']:
      return isIndex(a) && isIndex(b) ? { kind: 'read-response', id: a, index: b, ...unpackClaim(c, d) } : null
    case frameTypes['snapshot-installed']:
      return isIndex(a) ? { kind: 'snapshot-installed', index: a } : null
    case frameTypes['timeout-now']:
      return { kind: 'timeout-now' }
    case frameTypes['recovery-request']:
      return isIndex(a) ? { kind: 'recovery-request', nonce: a, ...(b === true && { isEmpty: true }) } : null
    case frameTypes['recovery-response']:
      return isIndex(a) && isIndex(b) ? { kind: 'recovery-response', nonce: a, index: b } : null
    default:
      return null
  }
}

function packClaim({ termId, terms }: LeaderClaim): readonly PackedValue[] {
  if (termId === undefined) return []
  return terms === undefined ? [termId] : [termId, encodeTermStarts(terms)]
}

/** A list that is invalid, or is not that of this id, counts as missing. */
function unpackClaim(termId: unknown, list: unknown): Omit<LeaderClaim, 'from'> {
  if (!isIndex(termId)) return {}
  const terms = decodeTermStarts(list)
  return terms?.at(-1)?.id === termId ? { termId, terms } : { termId }
}

function packEntries(prevIndex: Index, entries: readonly Entry[]): readonly PackedValue[] {
  return entries.map((entry, at) => {
    assert(entry.index === prevIndex + 1 + at, 'the entries of an append request follow its previous index')
    return [entry.term, entryKinds.indexOf(entry.kind), entry.id, entry.time, entry.data]
  })
}

function unpackEntries(append: {
  prevIndex: Index
  prevTerm: Term
  term: Term
  packed: readonly unknown[]
}): Entry[] | null {
  const entries: Entry[] = []
  const kept = new Uint8Array(dataBytes(append.packed))
  let keptTo = 0
  let lastTerm = append.prevTerm
  for (const [at, item] of append.packed.entries()) {
    if (!Array.isArray(item)) return null
    const [term, kindNumber, id, time, data] = item as readonly unknown[]
    const index = append.prevIndex + 1 + at
    const kind = isIndex(kindNumber) ? entryKinds[kindNumber] : undefined
    if (!isIndex(index) || !isIndex(term) || term < lastTerm || term > append.term) return null
    if (kind === undefined || !isEntryId(id) || !isIndex(time) || !(data instanceof Uint8Array)) return null
    lastTerm = term
    kept.set(data, keptTo)
    entries.push({ index, term, kind, id, time, data: kept.subarray(keptTo, keptTo + data.length) })
    keptTo += data.length
  }
  return entries
}

/**
 * Entries of one request share a buffer: they leave the log at about the same time, and a buffer costs as much as an
 * entry.
 */
function dataBytes(packed: readonly unknown[]): number {
  let bytes = 0
  for (const item of packed) if (Array.isArray(item) && item[4] instanceof Uint8Array) bytes += item[4].length
  return bytes
}

/**
 * `['command', data]`, `['add-learner', node, promote, isVacant?]`, `['record', node, directory]`, or `[kind, node]` for the
 * other changes.
 */
function packContent(content: ProposalContent): readonly PackedValue[] {
  if (content.kind === 'command') return [content.kind, content.data]
  const { change } = content
  if (change.kind === 'record') return [change.kind, change.node, change.directory]
  if (change.kind !== 'add-learner') return [change.kind, change.node]
  return [change.kind, change.node, change.promote, ...(change.isVacant === true ? [true] : [])]
}

function unpackContent(value: unknown): ProposalContent | null {
  if (!Array.isArray(value)) return null
  const [kind, what, ...details] = value as readonly unknown[]
  if (kind === 'command') return what instanceof Uint8Array ? { kind, data: copyBytes(what) } : null
  const change = typeof what === 'string' && isNodeId(what) ? changeOf(kind, what, details) : null
  return change && { kind: 'change', change }
}

function changeOf(kind: unknown, node: NodeId, [first, second]: readonly unknown[]): ConfigurationChange | null {
  if (kind === 'promote' || kind === 'demote' || kind === 'remove') return { kind, node }
  if (kind === 'record') return isDirectoryId(first) ? { kind, node, directory: first } : null
  if (kind !== 'add-learner' || typeof first !== 'boolean') return null
  return { kind, node, promote: first, ...(second === true && { isVacant: true }) }
}

const refusalReasons: Record<RefusalReason, true> = {
  'no-leader': true,
  'not-leader': true,
  transferring: true,
  overloaded: true,
  'too-large': true,
  'disk-full': true,
  'change-under-way': true,
  'change-refused': true,
  overwritten: true,
}

/**
 * An unknown reason from a newer node becomes `overloaded`. That is safe, because a refused proposal entered no log and
 * may succeed later.
 */
function refusalReason(text: string): RefusalReason {
  return isRefusalReason(text) ? text : 'overloaded'
}

function isRefusalReason(text: string): text is RefusalReason {
  return Object.hasOwn(refusalReasons, text)
}

const idPattern = /^[A-Za-z0-9._-]{1,128}$/

function isProposalId(value: unknown): value is ProposalId {
  return typeof value === 'string' && idPattern.test(value)
}

/** Entries that no proposer awaits have an empty id. */
function isEntryId(value: unknown): value is ProposalId {
  return value === '' || isProposalId(value)
}
