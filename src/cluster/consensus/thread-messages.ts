import { assert } from '../../std/assert.ts'
import { entryKinds } from '../raft/entry.ts'
import type { Entry, Index } from '../raft/entry.ts'
import type { ConfigurationChange } from '../raft/configuration.ts'
import type { SnapshotMeta } from '../raft/effects.ts'
import type { RefusalReason } from '../raft/messages.ts'
import type { NodeId, ProposalId } from '../../model/ids.ts'
import { OperatingError, describeError } from '../../model/operating-error.ts'
import type { ErrorCode } from '../../model/operating-error.ts'
import type { ConsensusEvents, ConsensusStarted, ConsensusStatus } from './consensus.ts'
import type { RecordedStarts } from './start-check.ts'
import type { PeerHello, Secrets } from '../../model/cluster/handshake.ts'

/**
 * The ordered messages between the main thread and the consensus thread. Commands and entries are packed into blocks,
 * because cloning many small objects would dominate the cost. Errors are sent as code and text, because cloning loses
 * their class.
 */
export type ToThread =
  | { readonly kind: 'propose'; readonly block: CommandBlock }
  | { readonly kind: 'propose-change'; readonly id: ProposalId; readonly change: ConfigurationChange }
  | { readonly kind: 'read'; readonly ids: readonly number[] }
  | { readonly kind: 'transfer'; readonly to: NodeId | null }
  | { readonly kind: 'applied'; readonly index: Index }
  | { readonly kind: 'save-snapshot'; readonly index: Index; readonly bytes: Uint8Array<ArrayBuffer> }
  | { readonly kind: 'learn-peer'; readonly node: NodeId; readonly raftAddress: string }
  | { readonly kind: 'require-level'; readonly level: number }
  | { readonly kind: 'set-founders'; readonly founders: readonly NodeId[] | null }
  | { readonly kind: 'set-secrets'; readonly secrets: Secrets<string> }
  | { readonly kind: 'mark-for-deletion'; readonly why: string }
  | { readonly kind: 'renew-generation' }
  | { readonly kind: 'set-recorded-starts'; readonly starts: RecordedStarts }
  | { readonly kind: 'met-other-history'; readonly peer: PeerHello }
  | { readonly kind: 'release-memory' }
  | { readonly kind: 'stop' }

export type Command = { readonly id: ProposalId; readonly data: Uint8Array }

/**
 * A batch of commands. `memory` holds each command's length as a 64-bit number, followed by all their data. It is
 * transferred rather than cloned, which halves the time even for one small command.
 */
export type CommandBlock = { readonly ids: readonly ProposalId[]; readonly memory: ArrayBuffer }

export type FromThread =
  | { readonly kind: 'started'; readonly started: Omit<ConsensusStarted, 'consensus'> }
  | { readonly kind: 'start-failed'; readonly error: PlainError }
  | { readonly kind: 'taken'; readonly taken: Taken }
  | { readonly kind: 'restore'; readonly snapshot: SnapshotMeta; readonly bytes: Uint8Array<ArrayBuffer> }
  | { readonly kind: 'committed'; readonly block: EntryBlock; readonly taken: Taken }
  | { readonly kind: 'refused'; readonly id: ProposalId; readonly why: RefusalReason }
  | { readonly kind: 'readable'; readonly id: number; readonly index: Index }
  | { readonly kind: 'read-refused'; readonly id: number }
  | { readonly kind: 'snapshot-wanted' }
  | { readonly kind: 'status'; readonly status: ConsensusStatus }
  | {
      readonly kind: 'log'
      readonly level: Parameters<ConsensusEvents['log']>[0]
      readonly event: string
      readonly fields: Record<string, unknown>
    }
  | { readonly kind: 'failed'; readonly error: PlainError }

/** Proposals that reached the loop since the last report, and so no longer count against the port's limits. */
export type Taken = { readonly count: number; readonly bytes: number }

/** Like a CommandBlock, for consecutive entries. Each has four numbers: length, term, kind and time. */
export type EntryBlock = CommandBlock & { readonly firstIndex: Index }

export type PlainError = {
  readonly code: ErrorCode
  readonly message: string
  readonly cause: string | null
  readonly details?: OperatingError['details']
}

/** Blocks are small because any one command keeps its whole block in memory, even if the others are refused. */
export function packCommands(commands: readonly Command[]): CommandBlock[] {
  return inBlocks(commands, commandBlockBytesMax).map((block) => {
    const { memory, numbers } = joined(block, 1)
    for (const [at, { data }] of block.entries()) numbers[at] = data.length
    return { ids: block.map(({ id }) => id), memory }
  })
}

/** The commands' data are views of the block. */
export function unpackCommands({ ids, memory }: CommandBlock): Command[] {
  const numbers = new Float64Array(memory, 0, ids.length)
  let end = numbers.byteLength
  return ids.map((id, at) => {
    const from = end
    end += numbers[at] ?? 0
    return { id, data: new Uint8Array(memory, from, end - from) }
  })
}

/** Returns the bytes in a transferable buffer of their own. Copies only if they share their buffer. */
export function ownBytes(bytes: Uint8Array): Uint8Array<ArrayBuffer> {
  const { buffer } = bytes
  const isAlone = buffer instanceof ArrayBuffer && bytes.byteLength === buffer.byteLength
  return isAlone ? new Uint8Array(buffer) : new Uint8Array(bytes)
}

export function packEntries(entries: readonly Entry[]): EntryBlock[] {
  return inBlocks(entries, entryBlockBytesMax).map(packBlock)
}

/** The entries' data are views of the block. */
export function unpackEntries({ firstIndex, ids, memory }: EntryBlock): Entry[] {
  const numbers = new Float64Array(memory, 0, ids.length * entryNumbers)
  let end = numbers.byteLength
  return ids.map((id, position) => {
    const at = position * entryNumbers
    const kind = entryKinds[numbers[at + 2] ?? -1]
    assert(kind !== undefined, 'a block holds kinds of entries')
    const from = end
    end += numbers[at] ?? 0
    return {
      index: firstIndex + position,
      term: numbers[at + 1] ?? 0,
      kind,
      id,
      time: numbers[at + 3] ?? 0,
      data: new Uint8Array(memory, from, end - from),
    }
  })
}

export function toPlainError(error: unknown): PlainError {
  if (!(error instanceof OperatingError))
    return { code: 'internal', message: 'the consensus thread failed', cause: describeError(error) }
  const cause = error.cause === undefined ? null : describeError(error.cause)
  return { code: error.code, message: error.message, cause, ...(error.details && { details: error.details }) }
}

export function fromPlainError({ code, message, cause, details }: PlainError): OperatingError {
  return new OperatingError(code, message, {
    ...(cause !== null && { cause: new Error(cause) }),
    ...(details && { details }),
  })
}

const commandBlockBytesMax = 64 * 1024
const entryBlockBytesMax = 1024 * 1024

const entryNumbers = 4

/** Each block has at most `bytesMax` of data, or a single larger part. */
function inBlocks<Part extends { readonly data: Uint8Array }>(
  parts: readonly Part[],
  bytesMax: number,
): (readonly Part[])[] {
  const blocks: (readonly Part[])[] = []
  let from = 0
  while (from < parts.length) {
    let bytes = 0
    let to = from
    while (to < parts.length && (to === from || bytes + (parts[to]?.data.length ?? 0) <= bytesMax)) {
      bytes += parts[to]?.data.length ?? 0
      to += 1
    }
    blocks.push(parts.slice(from, to))
    from = to
  }
  return blocks
}

function packBlock(entries: readonly Entry[]): EntryBlock {
  const { memory, numbers } = joined(entries, entryNumbers)
  let at = 0
  for (const { term, kind, time, data } of entries) {
    numbers[at] = data.length
    numbers[at + 1] = term
    numbers[at + 2] = entryKinds.indexOf(kind)
    numbers[at + 3] = time
    at += entryNumbers
  }
  return { firstIndex: entries[0]?.index ?? 0, ids: entries.map(({ id }) => id), memory }
}

/** Allocates a block and copies the data into it. The caller fills in the numbers. */
function joined(
  parts: readonly { readonly data: Uint8Array }[],
  numbersEach: number,
): { memory: ArrayBuffer; numbers: Float64Array } {
  const count = parts.length * numbersEach
  let at = count * Float64Array.BYTES_PER_ELEMENT
  const memory = new ArrayBuffer(parts.reduce((length, { data }) => length + data.length, at))
  const bytes = new Uint8Array(memory)
  for (const { data } of parts) {
    bytes.set(data, at)
    at += data.length
  }
  return { memory, numbers: new Float64Array(memory, 0, count) }
}
