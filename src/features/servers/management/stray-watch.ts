/**
 * A server may write files outside a volume, which a move or a reboot can lose. This file searches for
 * such stray files on this node, so that the cluster's status can name the servers. The search runs in the background,
 * so the status never waits for it.
 */
import type { NodeId, ServerName } from '../../../model/ids.ts'
import type { Clock } from '../../../std/clock.ts'
import { namesInWords } from '../../../std/text/short-list.ts'
import { unusedVolume } from '../../../model/server/volume.ts'
import { sharingOf } from '../../../model/server/sharing.ts'
import { dataWarning, inHostFolder, type DataWarningParts } from './data-warnings.ts'

/** The pause is 100 times as long as the last search, within these bounds. */
const pauseMs = { atLeast: 10_000, atMost: 300_000 } as const
const searchMsMax = 60_000
const namedMax = 5

export type Finding = { readonly severity: 'warning'; readonly message: string; readonly advice: string }

export class StrayWatch {
  readonly #parts: DataWarningParts
  readonly #node: NodeId
  readonly #clock: Clock
  /** The servers with stray files, and the revision of each at the time of the search. */
  #found = new Map<ServerName, number>()
  #isSearching = false
  #dueAtMs = 0

  constructor(parts: DataWarningParts, node: NodeId, clock: Clock) {
    this.#parts = parts
    this.#node = node
    this.#clock = clock
  }

  /** A check of the node itself. It is asked every few seconds, and starts the next search when that is due. */
  finding(): Finding | null {
    const servers = [...this.#found.keys()].filter((server) => this.#isWatched(server)).toSorted()
    // An update may have followed the warning's advice.
    const { entries } = this.#parts.registry
    const isOutdated = servers.some((server) => entries.get(server)?.revision !== this.#found.get(server))
    if (!this.#isSearching && (isOutdated || this.#clock.monotonic() >= this.#dueAtMs)) void this.#search()
    const [first] = servers
    if (first === undefined) return null
    const who = servers.length === 1 ? `Server ${first} has` : `Servers ${namesInWords(servers, namedMax)} have`
    return {
      severity: 'warning',
      message: `${who} written files on ${this.#node} that no volume stores, and that a move or a reboot can lose.`,
      advice: `"quorate server show ${first}" names the files, and says how to keep them.`,
    }
  }

  #isWatched(server: ServerName): boolean {
    const { registry, replicas } = this.#parts
    const policy = registry.entries.get(server)?.policy
    if (policy?.transport !== 'stdio') return false
    const { isDeclared, hasOneConnection } = sharingOf(policy)
    // A shared process without a volume was declared stateless.
    const keepsFiles = Boolean(policy.volume) || !(isDeclared && hasOneConnection)
    return keepsFiles && replicas().get(server)?.has(this.#node) === true
  }

  async #search(): Promise<void> {
    const startedAtMs = this.#clock.monotonic()
    const found = new Map<ServerName, number>()
    this.#isSearching = true
    for (const { name, revision } of [...this.#parts.registry.entries.values()].filter((each) =>
      this.#isWatched(each.name),
    )) {
      const warning = await dataWarning(this.#parts, name, this.#node, searchMsMax)
      if (warning !== null && ![unusedVolume, inHostFolder].some((prefix) => warning.startsWith(prefix)))
        found.set(name, revision)
    }
    const now = this.#clock.monotonic()
    this.#dueAtMs = now + Math.min(Math.max(100 * (now - startedAtMs), pauseMs.atLeast), pauseMs.atMost)
    this.#found = found
    this.#isSearching = false
  }
}
