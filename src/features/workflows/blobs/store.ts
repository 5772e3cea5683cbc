/** Blobs across the cluster. Nodes pull them from each other in chunks, and verify them against their hash. */
import pLimit from 'p-limit'
import type { NodeId } from '../../../model/ids.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import type { Rpc } from '../../../net/peers/rpc.ts'
import { copyBlob, readBlob } from '../driver/messages.ts'
import { limits } from '../limits.ts'
import { blobKey, type Payload } from '../state/records.ts'
import { hashOf, matchesKey, type BlobFiles, type BlobKey } from './files.ts'

export type BlobStoreOptions = {
  readonly node: NodeId
  readonly files: Pick<BlobFiles, keyof BlobFiles>
  readonly rpc: Pick<Rpc, 'request'>
  readonly voters: () => readonly NodeId[]
  readonly nodes: () => readonly NodeId[]
}

const chunkBytes = 1024 * 1024
const copyTimeoutMs = 120_000

export function toPayload(text: string, tag?: string): Payload {
  const bytes = Buffer.byteLength(text)
  return bytes <= limits.inlineBytes ? text : { hash: hashOf(text), bytes, ...(tag !== undefined && { tag }) }
}

export class BlobStore {
  readonly files: BlobStoreOptions['files']
  readonly #options: BlobStoreOptions
  /** Bounds the memory that transfers hold. */
  readonly #limit = pLimit(8)
  readonly #fetching = new Map<BlobKey, Promise<Buffer>>()

  constructor(options: BlobStoreOptions) {
    this.#options = options
    this.files = options.files
  }

  /** Stores JSON text so that a command may refer to it. */
  async put(run: string, text: string): Promise<Payload> {
    const payload = toPayload(text)
    if (typeof payload === 'string') return payload
    await this.files.write(blobKey(run, payload), text)
    await this.replicate(blobKey(run, payload), payload.bytes)
    return payload
  }

  async text(run: string, payload: Payload, source?: NodeId): Promise<string> {
    return typeof payload === 'string'
      ? payload
      : (await this.fetch(blobKey(run, payload), payload.bytes, source)).toString()
  }

  /** Leaves a sound copy on this node. Rejects with `not-found` only if every node answered that it has none. */
  fetch(key: BlobKey, bytes: number, source?: NodeId): Promise<Buffer> {
    const fetching =
      this.#fetching.get(key) ??
      this.#limit(async () => (await this.files.read(key)) ?? this.#download(key, bytes, source)).finally(() =>
        this.#fetching.delete(key),
      )
    this.#fetching.set(key, fetching)
    return fetching
  }

  /** Resolves once a majority of the voters has a blob of this node on disk. */
  replicate(key: BlobKey, bytes: number): Promise<void> {
    const { rpc, node } = this.#options
    const voters = this.#options.voters()
    return new Promise((resolve, reject) => {
      let stored = 0
      const copies = voters.map(async (voter) => {
        if (voter !== node) await rpc.request(voter, copyBlob, { key, bytes }, { timeoutMs: copyTimeoutMs })
        if (++stored > voters.length / 2) resolve()
      })
      void Promise.allSettled(copies).then(() => {
        const message = `only ${stored} of ${voters.length} voters stored a value of ${bytes} bytes; check the nodes and their disks`
        reject(new OperatingError('no-quorum', message, { retry: 'after' }))
      })
    })
  }

  async #download(key: BlobKey, bytes: number, source: NodeId | undefined): Promise<Buffer> {
    const { node, voters, nodes } = this.#options
    const silent: NodeId[] = []
    for (const peer of new Set([source ?? node, ...voters(), ...nodes()])) {
      if (peer === node) continue
      const data = await this.#readFrom(peer, key, bytes).catch(() => void silent.push(peer))
      if (data === undefined || !matchesKey(key, data)) continue
      await this.files.write(key, data)
      return data
    }
    if (silent.length === 0) throw new OperatingError('not-found', `no node has the stored value ${key}`)
    throw new OperatingError('no-quorum', `cannot fetch the stored value ${key}: no answer from ${silent.join(', ')}`, {
      retry: 'after',
    })
  }

  async #readFrom(peer: NodeId, key: BlobKey, bytes: number): Promise<Buffer | undefined> {
    const data = Buffer.allocUnsafe(bytes)
    for (let offset = 0; offset < bytes;) {
      const range = { key, offset, length: Math.min(chunkBytes, bytes - offset) }
      const chunk = await this.#options.rpc.request(peer, readBlob, range, { timeoutMs: 15_000 })
      if (chunk.length === 0) return undefined
      data.set(chunk, offset)
      offset += chunk.length
    }
    return data
  }
}
