/** What the events have really done to the cluster, and when. The checks hold the cluster's claims against it. */
import type { Time } from './world/time.ts'

type Trouble = { kind: string; nodes: readonly string[]; from: number; to: number }

const catchUpMs = 20_000

export class Troubles {
  readonly #all: Trouble[] = []
  readonly #time: Time

  constructor(time: Time) {
    this.#time = time
  }

  async during<Value>(kind: string, nodes: readonly string[], work: () => Promise<Value>): Promise<Value> {
    const trouble = { kind, nodes, from: this.#time.elapsed, to: Infinity }
    this.#all.push(trouble)
    try {
      return await work()
    } finally {
      trouble.to = this.#time.elapsed
    }
  }

  /** Whether one of these kinds was under way in the last `ms`, on the node if one is named. */
  within(ms: number, kinds: readonly string[], node?: string): boolean {
    return this.between(this.#time.elapsed - ms, this.#time.elapsed, kinds, node)
  }

  count(kind: string): number {
    return this.all([kind]).length
  }

  all(kinds: readonly string[], node?: string): Trouble[] {
    return this.#all.filter((each) => kinds.includes(each.kind) && (!node || each.nodes.includes(node)))
  }

  /** Whether every node was in touch with the others during this time, and had been for long enough to catch up. */
  wasCalm(from: number, to = this.#time.elapsed): boolean {
    return !this.between(from - catchUpMs, to, [...outages, 'clock'])
  }

  between(from: number, to: number, kinds: readonly string[], node?: string): boolean {
    return this.#all.some(
      (each) => kinds.includes(each.kind) && each.from <= to && each.to >= from && (!node || each.nodes.includes(node)),
    )
  }
}

/** The kinds that take a node away from the others. */
export const outages = ['down', 'freeze', 'cut']
/** The kinds that change a server's definition, or restart it. They name servers in place of nodes. */
export const changes = ['update', 'bad-update', 'unproven', 'reload', 'tune']
/** The kinds that move servers between nodes. A new member may get a replica from another. */
export const moves = ['drain', 'members']
