import type { NodeId } from '../../../model/ids.ts'
import type { Rpc, RpcMethod } from '../../../net/peers/rpc.ts'
import { sha256Hex } from '../../../std/hash.ts'
import type { Log } from '../../../std/log/log.ts'
import type { AnswerFiles } from './answer-files.ts'
import type { AnswerKind, StoredAnswer } from './state.ts'

/** Keeps large answers out of the Raft log: they go to the disks of up to three nodes, and the log holds only their hash. */
export class AnswerStore {
  readonly #options: AnswerStoreOptions

  constructor(options: AnswerStoreOptions) {
    this.#options = options
    const { rpc, files } = options
    rpc.handle(writeAnswer, (bytes) => files.write(Buffer.from(bytes).toString()).then(() => null))
    rpc.handle(readAnswer, (digest) => files.read(digest).then((text) => (text === null ? null : Buffer.from(text))))
  }

  async save(kind: AnswerKind, text: string): Promise<StoredAnswer> {
    const { node, peers, rpc, log } = this.#options
    const bytes = Buffer.from(text)
    if (bytes.length <= inlineBytesMax) return { kind, text }
    const digest = sha256Hex(text)
    const others = peers()
    const first = Number.parseInt(digest.slice(0, 6), 16) % Math.max(1, others.length)
    const chosen = [node, ...others.slice(first), ...others.slice(0, first)].slice(0, copies)
    const written = await Promise.all(
      chosen.map((holder) =>
        rpc.request(holder, writeAnswer, bytes).then(
          () => [holder],
          (error: unknown) => {
            log.warn('answer-not-stored', { holder, error })
            return []
          },
        ),
      ),
    )
    return { kind, digest, holders: written.flat() }
  }

  /** Null if no reachable node has the answer. */
  async load(answer: StoredAnswer): Promise<string | null> {
    if ('text' in answer) return answer.text
    const { node, rpc } = this.#options
    for (const holder of new Set([node, ...answer.holders])) {
      const bytes = await rpc.request(holder, readAnswer, answer.digest).catch(() => null)
      if (bytes !== null) return Buffer.from(bytes).toString()
    }
    return null
  }
}

export type AnswerStoreOptions = {
  readonly node: NodeId
  /** The other nodes that are reachable now. */
  readonly peers: () => readonly NodeId[]
  readonly rpc: Rpc
  readonly files: AnswerFiles
  readonly log: Log
}

const writeAnswer: RpcMethod<Uint8Array, null> = { name: 'answers.write' }
const readAnswer: RpcMethod<string, Uint8Array | null> = { name: 'answers.read' }
const inlineBytesMax = 512
const copies = 3
