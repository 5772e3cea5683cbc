/** Reviews and approves what the replicas on all nodes list right now. */
import { OperatingError } from '../../../model/operating-error.ts'
import type { Rpc, RpcMethod } from '../../../net/peers/rpc.ts'
import type { View } from '../../../operations/operation.ts'
import type { OperationRegistry } from '../../../operations/registry.ts'
import type { ReplicaIndex } from '../../../model/server/replica-table.ts'
import type { Registry } from '../registry/registry.ts'
import { changesOf, differencesOf, supersededBy, type Change } from './core/changes.ts'
import { serverApprove, serverDiff, serverUnpin } from './operations.ts'
import { fitIntoEntry, type ClusterToolPins } from './pins.ts'
import type { ToolPin } from './state.ts'

type Ports = {
  readonly registry: Registry
  readonly replicas: ReplicaIndex
  readonly pins: ClusterToolPins
  readonly rpc: Rpc
}
type Diff = View<typeof serverDiff.output>
type Review = Pick<Diff, 'pinning' | 'unreachable'> & {
  readonly revision: number
  readonly approved: readonly ToolPin[]
  readonly observed: readonly ToolPin[]
  readonly changes: readonly Change[]
}

const listTools: RpcMethod<string, readonly ToolPin[] | null> = { name: 'pinning.list' }

export function handlePinning(operations: OperationRegistry, ports: Ports): void {
  const { pins, rpc } = ports
  rpc.handle(listTools, (server) => pins.listed(server))

  operations.register(serverDiff, async ({ name }) => {
    const { pinning, approved, changes, unreachable } = await review(name, ports)
    return { name, pinning, pinned: approved.length, changes: changes.map(viewOf), unreachable }
  })

  operations.register(serverApprove, async ({ name, ids }, { timeoutMs }) => {
    const { revision, approved, observed, changes } = await review(name, ports)
    const wanted = new Set(ids)
    const chosen = changes.filter((change) => wanted.delete(idOf(change)))
    const conflict = (cause: string): OperatingError =>
      new OperatingError('conflict', `nothing was approved: ${cause}; review the changes with "server diff ${name}"`)
    if (wanted.size > 0) throw conflict(`no pending change has the ID ${JSON.stringify([...wanted][0])}`)
    const add = fitIntoEntry(chosen.filter(({ kind }) => kind !== 'removed').map(({ tool }) => tool))
    const approval = { server: name, revision, add, remove: supersededBy(chosen, approved, observed) }
    if (!(await pins.state.propose('approve', approval, { timeoutMs }))) throw conflict('another approval came first')
    return { name, approved: chosen.map(viewOf) }
  })

  operations.register(serverUnpin, async ({ name }, { timeoutMs }) => ({
    name,
    removed: await pins.state.propose('reset', name, { timeoutMs }),
  }))
}

async function review(name: string, { pins: { state }, registry, replicas, rpc }: Ports): Promise<Review> {
  await state.barrier()
  const policy = registry.entries.get(name)?.policy
  if (policy === undefined) throw new OperatingError('not-found', `server "${name}" not found; see "server list"`)
  const { pinning = 'off' } = policy
  if (pinning === 'off')
    throw new OperatingError('not-configured', `server "${name}" is not pinned; set its pinning to report or withhold`)
  const nodes = [...(replicas().get(name)?.values() ?? [])].map(({ node }) => node)
  const listings = await Promise.all(nodes.map((node) => rpc.request(node, listTools, name).catch(() => null)))
  const unreachable = nodes.filter((_, index) => listings[index] === null)
  const observed = listings.flatMap((listing) => listing ?? [])
  const approved = state.tables.pins.values({ prefix: `${name}/` })
  const changes = changesOf(approved, observed, nodes.length > 0 && unreachable.length === 0)
  return { pinning, revision: state.tables.revisions.get(name) ?? 0, approved, observed, changes, unreachable }
}

/** 160 bits, so that a server cannot prepare two definitions with one ID. */
function idOf({ tool }: Change): string {
  return tool.digest.slice(0, 40)
}

function viewOf(change: Change): Diff['changes'][number] {
  return { id: idOf(change), tool: change.tool.name, kind: change.kind, differences: differencesOf(change) }
}
