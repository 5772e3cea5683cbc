/**
 * Adds to the view of a server what its sandboxes have refused on all nodes. `model/server/refusal.ts` describes the design.
 */
import { matchesHost, splitHostPattern } from '../../../model/hosts.ts'
import type { NodeId, ServerName } from '../../../model/ids.ts'
import { describeHarmless, describeRefusal, withoutTarget, type Refusal } from '../../../model/server/refusal.ts'
import type { Rpc, RpcMethod } from '../../../net/peers/rpc.ts'
import { keyOf, refusalsMax, weightOf, type RecordedRefusal } from '../../../process/sandbox/refusal-record.ts'
import type { LocalReplicas } from '../../../replica/local-replicas.ts'
import type { Clock } from '../../../std/clock.ts'
import type { Registry } from '../registry/registry.ts'
import { historyOf } from '../registry/state/versions.ts'
import { asNull } from './diagnostics.ts'
import type { RefusalView, ServerView } from './operations.ts'

export type RefusalParts = {
  readonly node: NodeId
  readonly rpc: Rpc
  readonly reachable: (node: NodeId) => boolean
  readonly registry: Registry
  readonly upstreams: Pick<LocalReplicas, 'refusals'>
  readonly clock: Clock
}

/** A list has only the first few refusals of each server. */
export type RefusalQuery = { readonly showsPrivate: boolean; readonly isList?: boolean }

const readRefusals: RpcMethod<{ servers: readonly ServerName[]; limit: number }, (readonly RecordedRefusal[])[]> = {
  name: 'servers.refusals',
}
const listedMax = 3
const shownMs = 24 * 3_600_000
/** How long a server counts as degraded after a refusal has made a call fail. */
const degradedMs = 15 * 60_000

export class Refusals {
  readonly #parts: RefusalParts

  constructor(parts: RefusalParts) {
    this.#parts = parts
    parts.rpc.handle(readRefusals, ({ servers, limit }) =>
      servers.map((server) => merged(parts.upstreams.refusals(server)).slice(0, limit)),
    )
  }

  /** Asks each node once, however many servers it runs. Skips nodes that do not answer. */
  async addTo<Server extends ServerView>(views: readonly Server[], query: RefusalQuery): Promise<Server[]> {
    const { node: self, rpc, registry, reachable } = this.#parts
    const limit = query.isList === true ? listedMax : refusalsMax
    const mayAsk = (node: NodeId): boolean => node === self || reachable(node)
    const serversOn = new Map<NodeId, ServerName[]>()
    for (const { name, replicas } of views.filter((each) => registry.entries.get(each.name)?.policy.sandbox))
      for (const node of replicas.map((replica) => replica.node as NodeId).filter(mayAsk))
        serversOn
          .set(node, serversOn.get(node) ?? [])
          .get(node)
          ?.push(name as ServerName)
    const found = new Map<string, RecordedRefusal[]>()
    const ask = async ([node, servers]: [NodeId, ServerName[]]): Promise<void> => {
      const answer = await rpc.request(node, readRefusals, { servers, limit }, { timeoutMs: 1000 }).catch(asNull)
      for (const [at, server] of servers.entries())
        found.set(server, [...(found.get(server) ?? []), ...(answer?.[at] ?? [])])
    }
    await Promise.all(Array.from(serversOn, ask))
    return views.map((view) => this.#withRefusals(view, found.get(view.name) ?? [], query.showsPrivate, limit))
  }

  #withRefusals<Server extends ServerView>(
    view: Server,
    recorded: readonly RecordedRefusal[],
    showsPrivate: boolean,
    limit: number,
  ): Server {
    if (recorded.length === 0) return view
    const now = this.#parts.clock.now()
    const server = { name: view.name, isRegistered: view.source === 'api' }
    const shown = recorded
      .filter(({ kind, lastAt, failedAt }) => kind !== 'host' || now - Math.max(lastAt, failedAt ?? 0) < shownMs)
      .map((each) =>
        // Any other target may come from a user's request or from a variable.
        showsPrivate || each.source === 'args' ? each : { ...each, ...withoutTarget(each, server) },
      )
    const refusals = merged(shown)
      .slice(0, limit)
      .map((each): RefusalView => {
        const { kind, target, count, lastAt, failedCalls, isAllowable } = each
        // A host that the entry names is one that the server is meant to reach.
        const isHarmless =
          kind === 'host' &&
          failedCalls === 0 &&
          view.isServing &&
          isAllowable &&
          target !== null &&
          each.source === undefined
        return {
          kind,
          host: kind === 'host' ? target : null,
          path: kind === 'host' ? null : target,
          count,
          lastAt,
          failedCalls,
          isAllowable: isAllowable && each.isOutOfBounds !== true && target !== null && server.isRegistered,
          isHarmless,
          message: (isHarmless ? describeHarmless : describeRefusal)(each, server),
        }
      })
    const isFailing = shown.some(
      ({ isNeeded, failedAt }) => isNeeded === true || (failedAt !== null && now - failedAt < degradedMs),
    )
    const lost = this.#lostHosts(view, shown)
    return {
      ...view,
      refusals,
      health: isFailing && view.health === 'healthy' ? 'degraded' : view.health,
      rollout: lost !== null && view.rollout.status === 'complete' ? { ...view.rollout, reason: lost } : view.rollout,
    }
  }

  /**
   * Names the refused hosts that the previous version allowed. The operator may have removed them on purpose, so they
   * do not fail the rollout.
   */
  #lostHosts({ name, version }: ServerView, refusals: readonly Refusal[]): string | null {
    const history = historyOf(this.#parts.registry.state.tables, name)
    const before = history.findLast((each) => each.version < (version ?? 0) && each.status !== 'failed')
    const allowed = before?.registration.policy.sandbox?.allowHosts ?? []
    const wasAllowed = (target: string): boolean => {
      const host = splitHostPattern(target)
      return allowed.some((pattern) => {
        const port = host.port || splitHostPattern(pattern).port
        return pattern === '*' || matchesHost(pattern, { ...host, port })
      })
    }
    const lost = refusals.flatMap(({ kind, target }) =>
      kind === 'host' && target && wasAllowed(target) ? [target] : [],
    )
    if (lost.length === 0) return null
    return `the sandbox refuses ${[...new Set(lost)].slice(0, listedMax).join(', ')}, which version ${before?.version} allowed`
  }
}

/** Sums up equal refusals. Those that made most calls fail come first. */
function merged(refusals: readonly RecordedRefusal[]): RecordedRefusal[] {
  const byKey = new Map<string, RecordedRefusal>()
  for (const each of refusals) {
    const known = byKey.get(keyOf(each))
    const sums = known && {
      count: known.count + each.count,
      lastAt: Math.max(known.lastAt, each.lastAt),
      failedCalls: known.failedCalls + each.failedCalls,
      failedAt: Math.max(known.failedAt ?? 0, each.failedAt ?? 0) || null,
    }
    byKey.set(keyOf(each), { ...each, ...sums })
  }
  return [...byKey.values()].sort((a, b) => weightOf(b) - weightOf(a) || b.lastAt - a.lastAt)
}
