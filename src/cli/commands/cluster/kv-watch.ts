/**
 * `quorate kv watch`: prints one line per change until it is interrupted. After a lost connection it resumes on the
 * next node, after the last change printed, so that none is missed or repeated. If no node's history reaches back that
 * far, it exits and names the earliest available revision.
 */
import { jsonLine } from '../../../std/json/json-text.ts'
import { pause } from '../../../std/pause.ts'
import { OperatingError, type ErrorCode } from '../../../model/operating-error.ts'
import type { ApiClient } from '../../../api/client/client.ts'
import { kvWatch } from '../../../features/kv/operations.ts'
import { clusterStatus } from '../../../features/observability/status/operations.ts'
import { listOf, memberText, objectOf } from '../../client.ts'
import { revisionOption, type NodeOptions } from '../../command.ts'
import type { ServerEvent } from '../../../api/client/event-stream.ts'
import type { Invocation } from '../../node-command.ts'
import { oneLine, say, type Terminal } from '../../printers/terminal.ts'

type WatchOptions = NodeOptions & { readonly from?: string }

/** The next revision to read. Null starts at the node's current revision. */
type Place = { next: number | null }

const pauseMinMs = 100
const pauseMaxMs = 3000

export async function watchKeys(
  { terminal, client, options }: Invocation<WatchOptions>,
  pattern: string,
): Promise<void> {
  const place: Place = { next: options.from === undefined ? null : revisionOption('--from', options.from, 1) }
  const nodes = new WatchedNodes(client)
  try {
    await follow(terminal, nodes, { place, pattern, json: options.json === true })
  } finally {
    await nodes.close()
  }
}

async function follow(
  terminal: Terminal,
  nodes: WatchedNodes,
  watch: { readonly place: Place; readonly pattern: string; readonly json: boolean },
): Promise<never> {
  let pauseMs = pauseMinMs
  let hasBegun = false
  /** Consecutive nodes whose history starts after the watch's position. */
  let tooNew = 0
  for (;;) {
    try {
      for await (const event of nodes.current.stream(kvWatch, {
        watch: watch.pattern,
        from: watch.place.next ?? undefined,
      })) {
        if (event.event === 'open') nodes.learn()
        hasBegun = true
        pauseMs = pauseMinMs
        take(terminal, event, watch)
        tooNew = 0
      }
      // A node reports its starting revision at once.
      if (!hasBegun)
        throw new OperatingError(
          'internal',
          `${nodes.current.url} did not return an event stream: is it a Quorate node?`,
        )
    } catch (error) {
      // A first failure is most likely a wrong address or a wrong pattern.
      if (!hasBegun || !(error instanceof OperatingError)) throw error
      tooNew = error.code === 'compacted' ? tooNew + 1 : 0
      if (tooNew === nodes.count || !passing.includes(error.code)) throw error
      say(terminal, `${error.message}; retrying in ${pauseMs} ms`)
    }
    nodes.turn()
    await pause(pauseMs, { signal: terminal.interrupted })
    pauseMs = Math.min(pauseMaxMs, pauseMs * 2)
  }
}

/**
 * The nodes that can serve the watch: the one given, and the other members that it knows. A node that was down may lack
 * history that the others still have.
 */
class WatchedNodes {
  readonly #clients: ApiClient[]
  #at = 0

  constructor(first: ApiClient) {
    this.#clients = [first]
  }

  get current(): ApiClient {
    const client = this.#clients[this.#at]
    if (client === undefined) throw new OperatingError('internal', 'the watch has no node')
    return client
  }

  get count(): number {
    return this.#clients.length
  }

  turn(): void {
    this.#at = (this.#at + 1) % this.#clients.length
  }

  /** Asks the current node for the other members. Keeps the known list if it does not answer. */
  learn(): void {
    const asked = this.current
    asked.call(clusterStatus, {}).then(
      (status) => this.#add(asked, status),
      () => undefined,
    )
  }

  /** Closes all clients but the first, which the caller owns. */
  async close(): Promise<void> {
    await Promise.all(this.#clients.slice(1).map((client) => client.close()))
  }

  #add(asked: ApiClient, status: unknown): void {
    const { node } = objectOf(status)
    for (const member of listOf(status, 'members').slice(0, nodesMax)) {
      const { http } = objectOf(member['addresses'])
      const url = `${new URL(asked.url).protocol}//${String(http)}`
      const isUsable = typeof http === 'string' && URL.canParse(url)
      const isNew = member['id'] !== node && this.#clients.every((client) => client.url !== url)
      if (isUsable && isNew) this.#clients.push(asked.at(http))
    }
  }
}

/** The most members taken from a status response. */
const nodesMax = 16

function take(terminal: Terminal, { event, data }: ServerEvent, watch: { place: Place; json: boolean }): void {
  const { place, json } = watch
  const body = objectOf(JSON.parse(data))
  const { revision } = body
  switch (event) {
    case 'open':
    case 'progress':
      if (typeof revision === 'number') place.next = Math.max(place.next ?? 0, revision)
      return
    case 'put':
    case 'delete':
      if (typeof revision !== 'number') return
      print(terminal, { event, text: data }, json)
      place.next = revision + 1
      return
    default:
  }
}

type Change = { readonly event: 'put' | 'delete'; readonly text: string }

/** Prints the node's own JSON text, so that numbers are not rounded. */
function print({ stdout }: Terminal, { event, text }: Change, json: boolean): void {
  const line = jsonLine(text)
  if (json) {
    stdout.write(`{"kind":"${event}",${line.slice(line.indexOf('{') + 1)}\n`)
    return
  }
  const key = String(objectOf(JSON.parse(line))['key'])
  const cells = [memberText(line, 'revision'), event, key, ...(event === 'put' ? [memberText(line, 'value')] : [])]
  stdout.write(`${cells.map(oneLine).join(stdout.isTTY === true ? '  ' : '\t')}\n`)
}

/** Errors that a retry or another node may resolve. */
const passing: readonly ErrorCode[] = [
  'compacted',
  'timeout',
  'stopped',
  'draining',
  'no-leader',
  'no-quorum',
  'overloaded',
  'state-diverged',
  'storage-failed',
]
