/**
 * An update that replaces a server's processes can cost its users their state. This file asks the nodes how many users
 * have such a process, so that the author of the update is warned beforehand.
 */
import type { NamedUnits } from '../../../mcp/calls/named-units.ts'
import type { NodeId, ServerName } from '../../../model/ids.ts'
import type { Amounts } from '../../../model/server/routing-policy.ts'
import type { Rpc, RpcMethod } from '../../../net/peers/rpc.ts'
import type { LocalReplicas } from '../../../replica/local-replicas.ts'
import { sha256Hex } from '../../../std/hash.ts'
import { sameValue } from '../../../std/same-value.ts'
import type { Revision } from '../registry/revisions.ts'
import type { UpdatePlan } from '../rollout/operations.ts'
import { asNull } from './diagnostics.ts'
import { planUpdate } from './dry-run.ts'
import { lostFileWarnings } from './unseen-files.ts'
import type { ServerViewParts } from './views.ts'
import { seesOtherSecrets } from '../registry/trust-domain.ts'
import { counted } from '../../../std/text/plural.ts'
import { volumeChangeWarnings, type StoredVolumes } from './volume-warnings.ts'

export type AffectedUsersParts = ServerViewParts &
  StoredVolumes & {
    readonly rpc: Rpc
    readonly hasAuthentication: () => boolean
    readonly upstreams: Pick<LocalReplicas, 'get'>
    readonly units: NamedUnits | undefined
  }

export type Forecast = { readonly plan: UpdatePlan; readonly warnings: readonly string[] }

/**
 * `users` are digests. `changesUnits`: the replica would get other named devices, which its processes are told at their
 * start.
 */
type NodeAnswer = { readonly users: readonly string[]; readonly changesUnits: boolean }

const readUsers: RpcMethod<{ server: ServerName; resources: Amounts }, NodeAnswer> = { name: 'servers.users' }

export class AffectedUsers {
  readonly #parts: AffectedUsersParts

  constructor(parts: AffectedUsersParts) {
    this.#parts = parts
    parts.rpc.handle(readUsers, ({ server, resources }) => {
      const { current = null, inUse = [] } = parts.upstreams.get(server)?.state ?? {}
      const owners = inUse.flatMap(({ traffic }) => traffic.table.owners())
      return {
        // The key of a session's connection is the session's id.
        users: [...new Set(owners)].map((owner) => sha256Hex(owner).slice(0, 16)),
        changesUnits: current !== null && !sameValue(current.spec.units, parts.units?.namedAmong(resources)),
      }
    })
  }

  /** The plan of an update, with warnings of the users who would get a new process and of files left behind. */
  async forecast(revision: Revision): Promise<Forecast> {
    const { registry } = this.#parts
    const { entry, server, stored, written } = revision
    const planned = planUpdate(this.#parts, revision)
    const keepsUnits = sameValue(entry.policy.placement.resources, server.placement.resources)
    const answers = await this.#ask(revision, keepsUnits ? [...planned.replace, ...planned.stop] : undefined)
    const withOtherUnits = [...answers].flatMap(([node, answer]) => (answer?.changesUnits ? node : []))
    const plan = withOtherUnits.length === 0 ? planned : planUpdate(this.#parts, revision, withOtherUnits)
    const affected = [...plan.replace, ...plan.stop]
    const users = new Set(affected.flatMap((node) => answers.get(node)?.users ?? [])).size
    const silent = affected.filter((node) => answers.get(node) === null)
    const warnings = users === 0 || revision.isDisabled ? [] : [newProcesses(users, server.link.kind, silent)]
    const hasOtherSecrets = seesOtherSecrets({ ...entry.policy, written: stored }, { ...server, written })
    const update = { before: entry.policy, after: server, versions: registry.state.tables }
    const lost = await lostFileWarnings(this.#parts.rpc, update, affected as NodeId[])
    return {
      plan: { ...plan, users },
      warnings: [
        ...warnings,
        ...volumeChangeWarnings(this.#parts, entry.policy, {
          ...server,
          hasOtherSecrets,
          hasAuthentication: this.#parts.hasAuthentication(),
        }),
        ...lost,
      ],
    }
  }

  /** Null for a node that does not answer. */
  async #ask({ entry, server }: Revision, only?: readonly string[]): Promise<Map<string, NodeAnswer | null>> {
    const { rpc, replicas, reachable } = this.#parts
    const hosts = [...(replicas().get(entry.name)?.values() ?? [])].flatMap(({ node }) =>
      only?.includes(node) === false ? [] : [node],
    )
    const input = { server: entry.name, resources: server.placement.resources }
    const ask = async (node: NodeId): Promise<NodeAnswer | null> =>
      reachable(node) ? rpc.request(node, readUsers, input, { timeoutMs: 1000 }).catch(asNull) : null
    return new Map(await Promise.all(hosts.map(async (node) => [node, await ask(node)] as const)))
  }
}

function newProcesses(users: number, transport: string, silent: readonly string[]): string {
  const who = counted(users, 'user')
  const what = transport === 'stdio' ? 'process' : 'connection'
  const uncounted = silent.length === 0 ? '' : `; those on ${silent.join(', ')} could not be counted`
  return `this change gives ${who} a new ${what}, without what the server keeps in memory for them${uncounted}`
}
