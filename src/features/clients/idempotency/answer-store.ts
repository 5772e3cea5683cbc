/** Keeps large answers out of the Raft log: they are blobs, and the log holds only their hash. */
import { answersGroup, hashOf } from '../../../blobs/keys.ts'
import type { BlobStore } from '../../../blobs/store.ts'
import type { NodeId } from '../../../model/ids.ts'
import type { Rpc, RpcMethod } from '../../../net/peers/rpc.ts'
import type { ModuleHandle } from '../../../state/module-handle.ts'
import type { Log } from '../../../std/log/log.ts'
import { answerKey, registerAnswerBlobs } from './answer-blobs.ts'
import type { AnswerKind, callKeysState, StoredAnswer } from './state.ts'

export class AnswerStore {
  readonly #options: AnswerStoreOptions

  constructor(options: AnswerStoreOptions) {
    this.#options = options
    const { rpc, blobs, state } = options
    registerAnswerBlobs(blobs, state)
    rpc.handle(writeAnswer, (bytes) => blobs.write(`${answersGroup}/`, bytes).then(() => null))
    rpc.handle(readAnswer, (digest) => blobs.files.read(answerKey(digest)))
  }

  /** Never rejects: the call has run, so its key must be settled even if the answer cannot be stored. */
  async save(kind: AnswerKind, text: string): Promise<StoredAnswer> {
    const { node, blobs, state, log } = this.#options
    const data = Buffer.from(text)
    if (data.length <= inlineBytesMax) return { kind, text }
    const digest = hashOf(data)
    if (state.featureLevel < 3) return { kind, digest, holders: await this.#sendToHolders(digest, data) }
    await blobs
      .write(`${answersGroup}/`, data)
      .then((blob) => blobs.replicate(blob, replicateTimeoutMs))
      .catch((error: unknown) => log.warn('answer-not-stored', { error }))
    return { kind, digest, holders: [node], bytes: data.length }
  }

  /** Null if no reachable node has the answer. */
  async load(answer: StoredAnswer): Promise<string | null> {
    if ('text' in answer) return answer.text
    const { node, rpc, blobs } = this.#options
    const { digest, holders, bytes } = answer
    if (bytes !== undefined) return blobs.read({ key: answerKey(digest), bytes }, holders[0]).then(String, () => null)
    for (const holder of new Set([node, ...holders])) {
      const data = await rpc.request(holder, readAnswer, digest).catch(() => null)
      if (data !== null) return Buffer.from(data).toString()
    }
    return null
  }

  /** Nodes of feature level 2 look for an answer only on the holders that its record names. */
  async #sendToHolders(digest: string, data: Uint8Array): Promise<NodeId[]> {
    const { node, peers, rpc, log } = this.#options
    const others = peers()
    const first = Number.parseInt(digest.slice(0, 6), 16) % Math.max(1, others.length)
    const chosen = [node, ...others.slice(first), ...others.slice(0, first)].slice(0, holdersMax)
    const written = await Promise.all(
      chosen.map((holder) =>
        rpc.request(holder, writeAnswer, data).then(
          () => [holder],
          (error: unknown) => {
            log.warn('answer-not-stored', { holder, error })
            return []
          },
        ),
      ),
    )
    return written.flat()
  }
}

export type AnswerStoreOptions = {
  readonly node: NodeId
  /** The other nodes that are reachable now. */
  readonly peers: () => readonly NodeId[]
  readonly rpc: Rpc
  readonly blobs: BlobStore
  readonly state: ModuleHandle<typeof callKeysState>
  readonly log: Log
}

const writeAnswer: RpcMethod<Uint8Array, null> = { name: 'answers.write' }
const readAnswer: RpcMethod<string, Uint8Array | null> = { name: 'answers.read' }
const inlineBytesMax = 512
const holdersMax = 3
const replicateTimeoutMs = 5000
