/** Wires the keeping, restoring and transferring of users' data, whether it is in volumes, homes or packages. */
import { FileMover } from '../../features/servers/user-file-inventory/file-mover.ts'
import { Inventory } from '../../features/servers/user-file-inventory/inventory.ts'
import { LocalFiles, type LocalFilePorts } from '../../features/servers/user-file-inventory/local-files.ts'
import { volumesState } from '../../features/servers/volumes/state.ts'
import { userVolumesState } from '../../features/servers/volumes/per-user/state.ts'
import { Erasures } from '../../features/user-data-retention/erasures.ts'
import { personTransfer, removedServerList, serverRestore } from '../../features/user-data-retention/operations.ts'
import { Retention } from '../../features/user-data-retention/retention.ts'
import { userDataState } from '../../features/user-data-retention/state.ts'
import type { NodeId } from '../../model/ids.ts'
import type { RpcMethod } from '../../net/peers/rpc.ts'
import { ReconcileLoop } from '../../state/reconcile-loop.ts'
import type { Parts } from '../parts.ts'

type UserDataParts = Parts<
  | 'access'
  | 'blobs'
  | 'catchUp'
  | 'cluster'
  | 'consensus'
  | 'dataOwners'
  | 'isLeader'
  | 'operations'
  | 'peers'
  | 'people'
  | 'programs'
  | 'revocations'
  | 'servers'
  | 'storedCredentials'
>

const writePeople: RpcMethod<null, never[]> = { name: 'people.write' }
const writePeopleMs = 3000

export function wireUserData(
  parts: UserDataParts,
  layers: LocalFilePorts['layers'],
): { readonly fileInventory: Inventory; readonly erasures: Erasures } {
  const { node, config, cluster, peers, programs, disk, dataOwners: owners, stops, clock } = parts
  const { registry, connections, upstreams, replicas, bindings } = parts.servers
  const { rpc } = peers
  const state = cluster.module(userDataState)
  const members = (): NodeId[] => cluster.state.members().map((member) => member.node)
  const machine = { dataDir: config.node.dataDir, files: disk.files, registry, programs, layers }
  const local = new LocalFiles({ ...machine, pool: connections.pool, findStrayFiles: disk.findStrayFiles })
  const inventory = new Inventory({
    node,
    rpc,
    members,
    reachable: (other) => peers.reachable(other),
    registry,
    local,
    volumes: cluster.module(volumesState).tables.volumes,
    userVolumes: cluster.module(userVolumesState).tables.volumes,
    principals: () => owners.all(),
  })

  const erasures = new Erasures({ node, state, registry, inventory, local, owners, members })
  const catchUp = (): Promise<void> => erasures.catchUp()
  const erasing = new ReconcileLoop(catchUp, parts)
  const eraseIfDue = (): void => {
    if (state.tables.erasures.size > 0) erasing.trigger()
  }
  state.watch(eraseIfDue)
  cluster.watch((change) => change.members && eraseIfDue())
  eraseIfDue()
  stops.add('erasures', () => erasing.stop())

  const mover = new FileMover({
    ...machine,
    rpc,
    local,
    inventory,
    upstreams,
    replicas,
    pins: bindings.principals,
    clock,
    catchUp,
  })
  serveOperations(parts, { inventory, mover, retention: startRetention(parts) })
  return { fileInventory: inventory, erasures }
}

function startRetention(parts: UserDataParts): Retention {
  const { cluster, consensus, catchUp, revocations, dataOwners: owners, isLeader, stops, clock, random, log } = parts
  const { registry } = parts.servers
  const state = cluster.module(userDataState)
  const retention = new Retention({
    state,
    registry,
    owners,
    isLeader,
    isCaughtUp: () => catchUp.isDone,
    clock,
    random,
    log,
  })
  const trigger = (): void => retention.trigger()
  let wasLeader = isLeader()
  consensus.onStatus(() => wasLeader !== (wasLeader = isLeader()) && trigger())
  state.watch(trigger)
  registry.state.watch(({ keys }) => keys.removed.size + keys.declared.size > 0 && trigger())
  // It also reports every other change of the keys or the issuer.
  revocations.onRevoked(trigger)
  trigger()
  stops.add('retention', () => retention.stop())
  return retention
}

function serveOperations(
  parts: UserDataParts,
  services: { readonly inventory: Inventory; readonly mover: FileMover; readonly retention: Retention },
): void {
  const { node, access, blobs, cluster, operations, peers, people, dataOwners: owners, clock, random } = parts
  const { registry, replicas } = parts.servers
  const { rpc } = peers
  const { named } = parts.storedCredentials
  const restoring = { ...services, registry, replicas, policies: access.policies, named, owners, clock }
  operations.register(removedServerList, async (page, context) =>
    (await import('../../features/user-data-retention/restore.ts')).listRemoved(restoring, page, context),
  )
  operations.register(serverRestore, async (input, context) =>
    (await import('../../features/user-data-retention/restore.ts')).restoreServer(restoring, input, context),
  )

  const reachable = (other: NodeId): boolean => other === node || peers.reachable(other)
  const volumes = { state: cluster.module(userVolumesState), registry, blobs, rpc, reachable, clock, random }
  rpc.handle(writePeople, () => people.write().then(() => []))
  const gatherPeople = async (): Promise<void> => {
    await services.inventory.askAllNodes(writePeople, null, writePeopleMs)
    await volumes.state.barrier()
  }
  const transferring = { ...services, access, people, owners, volumes, gatherPeople }
  operations.register(personTransfer, async (input, context) =>
    (await import('../../features/user-data-retention/transfer.ts')).transferFiles(transferring, input, context),
  )
}
