import { request as httpRequest } from 'node:http'
import type { LocalNode } from '../../scripts/lib/local-cluster.ts'
import { request } from './http-json.ts'

/**
 * Four writers that use all nodes in turn. Each write uses its key as the idempotency key, and is retried on the next
 * node until it is acknowledged. This gives the set of acknowledged writes and the gaps between them.
 */
export class WriteLoad {
  /** Revision by key. */
  readonly acknowledged = new Map<string, number>()
  /** Answers that no write may get, whatever happens to a node. */
  readonly failures: string[] = []
  longestGapMs = 0
  readonly #nodes: readonly LocalNode[]
  readonly #name: string
  readonly #headers: object
  #away: LocalNode | null = null
  #lastAt = 0
  #isRunning = true
  #writers: Promise<void>[] = []

  constructor(nodes: readonly LocalNode[], name: string, headers = {}) {
    this.#headers = headers
    this.#nodes = nodes
    this.#name = name
  }

  start(): void {
    this.#lastAt = performance.now()
    this.#writers = Array.from({ length: 4 }, (_, writer) => this.#write(writer))
  }

  /** Sends no write to the node during the work. Writes in flight may be retried elsewhere. */
  async without(node: LocalNode, work: () => Promise<void>): Promise<void> {
    this.#away = node
    await work()
    this.#away = null
  }

  async stop(): Promise<void> {
    this.#isRunning = false
    await Promise.all(this.#writers)
  }

  async #write(writer: number): Promise<void> {
    let n = 0
    while (this.#isRunning) {
      n += 1
      const key = `${this.#name}/${writer}-${n}`
      for (let at = writer + n; !this.acknowledged.has(key); at += 1) {
        const node = this.#nodes[at % this.#nodes.length]
        if (node !== undefined && node !== this.#away) await this.#try(node, key)
      }
    }
  }

  async #try(node: LocalNode, key: string): Promise<void> {
    const init = { method: 'PUT', body: JSON.stringify(key) }
    const headers = { ...this.#headers, 'idempotency-key': key, 'x-request-timeout-ms': '2000' }
    const answer = await request(`${node.url}/v1/kv/${key}`, { ...init, headers }).catch(() => null)
    // Retry after no response, a refusal or an unknown outcome. The idempotency key makes that safe.
    if (answer === null || answer.status === 503 || answer.status === 504) {
      await new Promise((resolve) => setTimeout(resolve, 5))
      return
    }
    if (answer.status !== 200) {
      this.failures.push(`${key} at ${node.id}: ${answer.status} ${JSON.stringify(answer.body)}`)
      this.acknowledged.set(key, 0)
      return
    }
    const now = performance.now()
    this.longestGapMs = Math.max(this.longestGapMs, now - this.#lastAt)
    this.#lastAt = now
    this.acknowledged.set(key, Number(answer.body['revision']))
  }
}

/** The acknowledged writes below `load/` that the node lacks, or has with another revision. */
export async function lostWrites(node: LocalNode, acknowledged: ReadonlyMap<string, number>, headers = {}) {
  const found = new Map<string, number>()
  for (let after = ''; ;) {
    const { body: page } = await request(`${node.url}/v1/kv?prefix=load/&limit=1000${after}`, { headers })
    for (const { key, revision } of page['entries']) found.set(key, revision)
    if (typeof page['next'] !== 'string') break
    after = `&after=${encodeURIComponent(page['next'])}`
  }
  return [...acknowledged].filter(([key, revision]) => found.get(key) !== revision)
}

/** Appends at least this many entries to the log. */
export async function fillLog(node: LocalNode, entries: number, headers = {}): Promise<void> {
  const put = () =>
    new Promise((resolve, reject) => {
      httpRequest(`${node.url}/v1/kv/filler`, { method: 'PUT', headers }, (response) =>
        response.resume().on('end', resolve),
      )
        .on('error', reject)
        .end('1')
    })
  for (let done = 0; done < entries; done += 128) await Promise.all(Array.from({ length: 128 }, put))
}
