import type { StderrLine } from '../../../process/child/stderr-tail.ts'
import type { Pool, ProcessFigures } from '../../../process/pool.ts'
import type { ResourceWatch, ServerUsage } from '../../../process/resources/watch.ts'
import type { LocalReplicas } from '../../../replica/local-replicas.ts'
import type { NodeId, ServerName } from '../../../model/ids.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import type { Rpc, RpcMethod } from '../../../net/peers/rpc.ts'
import type { Reloader } from '../../cluster/reload/reloader.ts'
import type { Replacement } from '../rollout/views.ts'
import { maskDefinition } from '../registry/masking.ts'
import type { LogLine, ServerView } from './operations.ts'
import { openEntry } from '../registry/registration.ts'
import type { Registry } from '../registry/registry.ts'

/**
 * Fetches what is not replicated from the nodes that have it: stderr, list problems and file definitions. All travel
 * masked.
 */
export class Diagnostics {
  readonly #options: DiagnosticsOptions

  constructor(options: DiagnosticsOptions) {
    this.#options = options
    const { rpc, registry, upstreams, generation } = options
    rpc.handle(readStderr, ({ server, limit, cursor, hidesPrivate }) => {
      const lines = upstreams.stderr(server, cursor?.generation === generation ? cursor.sequence : 0)
      const shown = lines.flatMap(({ isPrivate, ...line }) => (isPrivate && hidesPrivate ? [] : [line]))
      return {
        generation,
        lines: shown.slice(Math.max(0, shown.length - limit)),
        sequence: lines.at(-1)?.sequence ?? null,
      }
    })
    rpc.handle(isReady, ({ server }) => upstreams.status(server)?.status === 'ready')
    rpc.handle(hasFailed, ({ server, revision }) => {
      const isCurrent = (registry.entries.get(server)?.revision ?? 0) >= revision
      return isCurrent && upstreams.get(server)?.state.published?.status === 'failed'
    })
    rpc.handle(readReplacement, ({ server }) => this.#replacement(server))
    rpc.handle(readListProblems, ({ server }) => upstreams.listProblems(server))
    rpc.handle(readProcesses, ({ server }) => options.pool.figuresOf(server))
    rpc.handle(readLoad, () => [...options.resources.usage()])
    rpc.handle(readDefinition, ({ server }) => this.#fileDefinition(server))
  }

  /**
   * The last `limit` lines over all nodes, oldest first. A later read with the same `cursors` returns only new lines.
   */
  async stderr(server: ServerName, query: StderrQuery): Promise<{ lines: LogLine[]; unreachable: NodeId[] }> {
    const { nodes, limit, cursors, showsPrivate = false, timeoutMs = requestTimeoutMs } = query
    const unreachable: NodeId[] = []
    const read = async (node: NodeId): Promise<LogLine[]> => {
      const input = { server, limit, cursor: cursors?.get(node) ?? null, hidesPrivate: !showsPrivate }
      const answer = await this.#options.rpc.request(node, readStderr, input, { timeoutMs }).catch(asNull)
      if (answer === null) unreachable.push(node)
      else if (answer.sequence !== null)
        cursors?.set(node, { generation: answer.generation, sequence: answer.sequence })
      return answer?.lines.map(({ at, text }) => ({ node, time: at, text })) ?? []
    }
    const lines = (await Promise.all(nodes.map(read))).flat().sort((a, b) => a.time - b.time)
    return { lines: lines.slice(Math.max(0, lines.length - limit)), unreachable }
  }

  /** A replica stays published as ready during a restart, so only its node knows whether the restart is over. */
  async restarting(server: ServerName, nodes: readonly NodeId[]): Promise<string[]> {
    const asked = nodes.map((node) => this.#options.rpc.request(node, isReady, { server }, { timeoutMs: 1000 }))
    const answers = await Promise.all(asked.map((answer) => answer.catch(asNull)))
    return nodes.filter((_, index) => answers[index] === false)
  }

  /**
   * Whether one of the `failed` nodes no longer considers its replica failed, or has yet to apply `revision`. The
   * replicated record says "failed" until that node has applied the change and committed another record.
   */
  async isRecovering(server: ServerName, revision: number, failed: readonly NodeId[]): Promise<boolean> {
    const { rpc } = this.#options
    const asked = failed.map((node) =>
      rpc.request(node, hasFailed, { server, revision }, { timeoutMs: 1000 }).catch(asNull),
    )
    return (await Promise.all(asked)).includes(false)
  }

  /** Skips nodes that do not answer. */
  async replacements(server: ServerName, nodes: readonly NodeId[]): Promise<Map<string, Replacement>> {
    const { rpc } = this.#options
    const asked = nodes.map(async (node) => {
      const answer = await rpc.request(node, readReplacement, { server }, { timeoutMs: 1000 }).catch(asNull)
      return answer === null ? [] : [[node, answer] as const]
    })
    return new Map((await Promise.all(asked)).flat())
  }

  /** Skips nodes that do not answer. */
  async listProblems(server: ServerName, nodes: readonly NodeId[]): Promise<{ node: NodeId; message: string }[]> {
    const { rpc } = this.#options
    const asked = nodes.map(async (node) => {
      const messages = await rpc.request(node, readListProblems, { server }, { timeoutMs: 1000 }).catch(asNull)
      return messages?.map((message) => ({ node, message })) ?? []
    })
    return (await Promise.all(asked)).flat()
  }

  /** The sums over the nodes that answer. */
  async processes(server: ServerName, nodes: readonly NodeId[]): Promise<ProcessFigures> {
    const { rpc } = this.#options
    const answers = await Promise.all(
      nodes.map((node) => rpc.request(node, readProcesses, { server }, { timeoutMs: requestTimeoutMs }).catch(asNull)),
    )
    const sumOf = (figure: keyof ProcessFigures): number =>
      answers.reduce((sum, each) => sum + (each?.[figure] ?? 0), 0)
    return { running: sumOf('running'), memoryBytes: sumOf('memoryBytes'), evictions: sumOf('evictions') }
  }

  /** The `load` of each command among the servers. It asks each node once, and skips those that do not answer. */
  async loads(servers: readonly ServerView[]): Promise<Map<string, { load: ServerUsage }>> {
    const { rpc, registry, reachable } = this.#options
    const loads = new Map<string, { load: ServerUsage }>()
    const commands = servers.filter(({ name }) => registry.entries.get(name)?.policy.transport === 'stdio')
    const nodes = new Set(commands.flatMap(({ replicas }) => replicas.map(({ node }) => node as NodeId)))
    const asked = [...nodes].filter(reachable).map(async (node) => {
      const answer = await rpc.request(node, readLoad, null, { timeoutMs: 1000 }).catch(asNull)
      return [node, new Map(answer)] as const
    })
    const byNode = new Map(await Promise.all(asked))
    for (const { name, replicas } of commands) {
      const parts = replicas.flatMap(({ node }) => byNode.get(node as NodeId)?.get(name) ?? [])
      if (parts.length === 0) continue
      const sumOf = (figure: keyof ServerUsage): number => parts.reduce((sum, each) => sum + each[figure], 0)
      const cpuCores = Number(sumOf('cpuCores').toFixed(2))
      loads.set(name, { load: { cpuCores, memoryBytes: sumOf('memoryBytes'), diskBytes: sumOf('diskBytes') } })
    }
    return loads
  }

  /** Null for a mounted server, and when no node that has the file answers. */
  async definition(server: string): Promise<Definition> {
    const { registry, rpc, reachable } = this.#options
    const { registered, declared } = registry.state.tables
    const registration = registered.get(server)
    if (registration !== undefined && registry.entries.get(server)?.source === 'api') {
      try {
        return maskDefinition(server, openEntry(server, registration, registry))
      } catch (error) {
        // After a restore with another cluster secret. The replicas report that as their reason.
        return asNull(error)
      }
    }
    if (registry.own(server) !== undefined) return this.#fileDefinition(server)
    const holder = declared
      .get(server)
      ?.flatMap(({ nodes }) => nodes as NodeId[])
      .findLast(reachable)
    if (holder === undefined) return null
    return rpc.request(holder, readDefinition, { server }, { timeoutMs: requestTimeoutMs }).catch(asNull)
  }

  #replacement(server: ServerName): Replacement {
    const replica = this.#options.upstreams.get(server)
    if (replica === undefined) return { state: 'none', failure: null }
    const { trial, lastFailure: failure, draining, isMovingUsers } = replica.state
    const settled = draining.length > 0 ? 'draining' : 'none'
    // Read late, because a process's last lines may arrive after its exit.
    const lines = failure?.instance.traffic.stderr?.after(0) ?? []
    const { active, waiting } = replica.mover.progress
    const isAllDue = trial?.failure === null && trial.keepsProcess !== true
    return {
      isMovingUsers,
      users: { active, due: isAllDue ? active : waiting },
      state: trial === null ? settled : trial.failure === null ? 'starting' : 'failed',
      failure: failure && {
        reason: failure.reason,
        stderr: lastDistinctLines(lines.flatMap(({ text, isPrivate }) => (isPrivate ? [] : [text]))),
      },
    }
  }

  #fileDefinition(server: string): Definition {
    const { registry, reloader } = this.#options
    const entry = registry.own(server)?.declaration.source === 'file' ? registry.config.mcpServers[server] : undefined
    return entry === undefined ? null : maskDefinition(server, entry, reloader.variables)
  }
}

export type DiagnosticsOptions = {
  readonly generation: number
  readonly rpc: Rpc
  readonly reachable: (node: NodeId) => boolean
  readonly registry: Registry
  readonly upstreams: Pick<LocalReplicas, 'stderr' | 'status' | 'listProblems' | 'get'>
  readonly pool: Pick<Pool, 'figuresOf'>
  readonly resources: Pick<ResourceWatch, 'usage'>
  readonly reloader: Pick<Reloader, 'variables'>
}

export type StderrCursor = { readonly generation: number; readonly sequence: number }
type StderrQuery = {
  readonly nodes: readonly NodeId[]
  readonly limit: number
  readonly cursors?: Map<NodeId, StderrCursor>
  /** Includes the lines of processes that belong to one principal. */
  readonly showsPrivate?: boolean
  readonly timeoutMs?: number
}
type Definition = Readonly<Record<string, unknown>> | null

const readStderr: RpcMethod<
  { server: ServerName; limit: number; cursor: StderrCursor | null; hidesPrivate?: boolean },
  { generation: number; sequence: number | null; lines: readonly StderrLine[] }
> = { name: 'servers.stderr' }
const readDefinition: RpcMethod<{ server: string }, Definition> = { name: 'servers.definition' }
const readListProblems: RpcMethod<{ server: ServerName }, readonly string[]> = { name: 'servers.list-problems' }
const readProcesses: RpcMethod<{ server: ServerName }, ProcessFigures> = { name: 'servers.processes' }
const readLoad: RpcMethod<null, readonly (readonly [string, ServerUsage])[]> = { name: 'servers.load' }
const isReady: RpcMethod<{ server: ServerName }, boolean> = { name: 'servers.is-ready' }
const hasFailed: RpcMethod<{ server: ServerName; revision: number }, boolean> = { name: 'servers.has-failed' }
const readReplacement: RpcMethod<{ server: ServerName }, Replacement> = { name: 'servers.replacement' }
const requestTimeoutMs = 2000

/** Enough for an error message above a stack trace. */
export const lastLinesMax = 25
const lineLengthMax = 500

/** A crash loop repeats the same lines. */
export function lastDistinctLines(lines: readonly string[]): string[] {
  const distinct = new Set(
    lines
      .slice(-lastLinesMax)
      .map((text) => text.slice(0, lineLengthMax))
      .toReversed(),
  )
  return [...distinct].toReversed().filter((text) => text.trim() !== '')
}

/** For a question to a node that may not answer. Any other error is a bug. */
export function asNull(error: unknown): null {
  if (error instanceof OperatingError) return null
  throw error
}
