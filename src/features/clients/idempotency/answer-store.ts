/** Keeps the answers of calls with an idempotency key, and reads the forms that earlier releases have stored. */
import { answersGroup, prefixOf } from '../../../blobs/keys.ts'
import type { BlobStore } from '../../../blobs/store.ts'
import type { Outcome } from '../../../mcp/calls/call.ts'
import type { NodeId } from '../../../model/ids.ts'
import type { Rpc, RpcMethod } from '../../../net/peers/rpc.ts'
import type { ModuleHandle } from '../../../state/module-handle.ts'
import type { Sealer } from '../../../state/sealer.ts'
import type { Log } from '../../../std/log/log.ts'
import { Answers, outcomeOf, partsOf } from '../run-once/answers.ts'
import { answerKey, registerAnswerBlobs } from './answer-blobs.ts'
import type { callKeysState, StoredAnswer } from './state.ts'

export class AnswerStore {
  readonly #options: AnswerStoreOptions
  readonly #answers: Answers

  constructor(options: AnswerStoreOptions) {
    this.#options = options
    this.#answers = new Answers({ ...options, group: answersGroup, inlineBytesMax })
    const { rpc, blobs, state } = options
    registerAnswerBlobs(blobs, state)
    rpc.handle(readAnswer, (digest) => blobs.files.read(answerKey(digest)))
  }

  /** Rejects if this node could not store an answer. Call it before claiming a key. */
  async prepare(): Promise<void> {
    await this.#options.sealer.prepare()
  }

  /** Never rejects. */
  async save(key: string, outcome: Outcome): Promise<StoredAnswer> {
    const { node, sealer } = this.#options
    const isSealed = sealer.hasKey && !sealer.isLocked
    const answer = await this.#answers.save(partsOf(outcome), isSealed ? contextOf(key) : null)
    if ('text' in answer) return answer
    const { key: blobKey, bytes } = answer.blob
    return { kind: answer.kind, digest: blobKey.slice(prefixOf(blobKey).length), holders: [node], bytes }
  }

  /** Null if no reachable node has the answer, or if it cannot be decrypted. */
  async load(key: string, answer: StoredAnswer): Promise<Outcome | null> {
    const text = await this.#textOf(key, answer).catch(() => null)
    return text === null ? null : outcomeOf(answer.kind, text)
  }

  async #textOf(key: string, answer: StoredAnswer): Promise<string | null> {
    if ('text' in answer) return this.#answers.load(answer, contextOf(key))
    const { node, rpc } = this.#options
    const { digest, holders, bytes } = answer
    if (bytes !== undefined) return this.#answers.load({ blob: { key: answerKey(digest), bytes } }, contextOf(key))
    // An answer of feature level 2 is only on the nodes that its record names.
    for (const holder of new Set([node, ...holders])) {
      const data = await rpc.request(holder, readAnswer, digest).catch(() => null)
      if (data !== null) return Buffer.from(data).toString()
    }
    return null
  }
}

export type AnswerStoreOptions = {
  readonly node: NodeId
  readonly rpc: Rpc
  readonly blobs: BlobStore
  readonly state: ModuleHandle<typeof callKeysState>
  readonly sealer: Sealer
  readonly log: Log
}

const readAnswer: RpcMethod<string, Uint8Array | null> = { name: 'answers.read' }
const inlineBytesMax = 512
const contextOf = (key: string): string => `call-key/${key}`
