/**
 * Gives files that servers have saved outside volumes to another user, or to a later server of the same name. They are
 * in sandbox homes and in copies of packages (layers). Files never leave their node, so each node moves its own, and
 * the users' calls are then routed to the nodes that have them.
 */
import type { Programs } from '../../../mcp/upstream/programs.ts'
import type { NodeId, ServerName } from '../../../model/ids.ts'
import { describeError, OperatingError } from '../../../model/operating-error.ts'
import type { ReplicaIndex } from '../../../model/server/replica-table.ts'
import type { Rpc, RpcMethod } from '../../../net/peers/rpc.ts'
import type { LocalReplicas } from '../../../replica/local-replicas.ts'
import type { Clock } from '../../../std/clock.ts'
import { moveFiles } from '../../../std/os/move-files.ts'
import { pause } from '../../../std/pause.ts'
import type { PinTable } from '../bindings/pins.ts'
import { removedKey, type RemovalId, type RemovedServer } from '../registry/state/removed.ts'
import { copyEarlierNote } from '../volumes/per-user/earlier-files.ts'
import type { StoredFiles } from './inventory-types.ts'
import type { Inventory, NodeAnswers } from './inventory.ts'
import type { LocalFilePorts, LocalFiles, SavedDirectory } from './local-files.ts'
import type { ConfiguredServer } from '../../../model/server/configured-server.ts'
import { sharingOf } from '../../../model/server/sharing.ts'
import { checkEntry, openEntry } from '../registry/registration.ts'

/** `owner` is the credential key that had the files. `problem` says why some have stayed where they were. */
export type MovedFiles = Pick<StoredFiles, 'server' | 'place'> & {
  readonly owner: string | null
  readonly problem: string | null
}

type OwnerPairs = readonly (readonly [from: string, to: string])[]

/** `revision` is that of the server which gets the files. */
type Succession = RemovalId & { readonly revision: number; readonly dryRun: boolean }

type Ports = Pick<LocalFilePorts, 'dataDir' | 'files' | 'registry' | 'layers'> & {
  readonly rpc: Rpc
  readonly local: LocalFiles
  readonly inventory: Inventory
  readonly programs: Pick<Programs, 'homeOf'>
  readonly upstreams: Pick<LocalReplicas, 'get'>
  readonly replicas: ReplicaIndex
  readonly pins: PinTable<string>
  readonly clock: Clock
  readonly catchUp: () => Promise<void>
}

const toUsers: RpcMethod<OwnerPairs, MovedFiles[]> = { name: 'user-files.to-users' }
const toServer: RpcMethod<Succession, MovedFiles[]> = { name: 'user-files.to-server' }
/** Answers once the node has the newest state, and has deleted what it was told to. */
export const catchUpOnFiles: RpcMethod<null, never[]> = { name: 'user-files.catch-up' }
export const catchUpMs = 3000
const moveTimeoutMs = 600_000
const stopWaitMs = 120_000

const filesNamedMax = 3

/** Servers choose the names, so they are quoted. */
export function namesTaken(files: readonly string[], remedy: string): string {
  const names = files.slice(0, filesNamedMax).map((file) => JSON.stringify(file))
  return `files of the same names exist already (${files.length < filesNamedMax ? '' : 'such as '}${names.join(', ')}); ${remedy}`
}

export class FileMover {
  readonly #ports: Ports

  constructor(ports: Ports) {
    this.#ports = ports
    ports.rpc.handle(catchUpOnFiles, () => ports.catchUp().then(() => []))
    ports.rpc.handle(toUsers, (pairs) => this.#toUsersHere(new Map(pairs)))
    ports.rpc.handle(toServer, (succession) => this.#toServerHere(succession))
  }

  /** Also moves the files of earlier versions and of removed servers, so that a rollback or a restore finds them. */
  toUsers(pairs: OwnerPairs): Promise<NodeAnswers<MovedFiles>> {
    return this.#ports.inventory.askAllNodes(toUsers, pairs, moveTimeoutMs)
  }

  /** Unless it is a dry run, the present server must be disabled. */
  toServer(succession: Succession): Promise<NodeAnswers<MovedFiles>> {
    return this.#ports.inventory.askAllNodes(toServer, succession, moveTimeoutMs)
  }

  /**
   * Pins each user to the node that has the user's files. `ids` has the principal of each credential key. Returns
   * warnings about the files that calls will not reach.
   */
  async leadToFiles(query: Parameters<Inventory['find']>[0], ids: ReadonlyMap<string, string>): Promise<string[]> {
    const { inventory, pins, replicas, registry } = this.#ports
    const groups = new Map<string, { server: ServerName; id: string | undefined; nodes: Set<NodeId> }>()
    for (const { server, owner, node, isReached } of (await inventory.find(query)).found) {
      if (!isReached || (owner !== null && !ids.has(owner))) continue
      const group = groups.get(`${server}/${owner}`) ?? {
        server: server as ServerName,
        id: ids.get(owner ?? ''),
        nodes: new Set(),
      }
      groups.set(`${server}/${owner}`, group)
      group.nodes.add(node)
    }
    const warnings = new Set<string>()
    for (const { server, id, nodes } of groups.values()) {
      const isHost = (node: NodeId): boolean =>
        registry.entries.get(server)?.disabled === true || replicas().get(server)?.has(node) === true
      const hosts = [...nodes].filter(isHost)
      const [first] = hosts
      if (first === undefined)
        warnings.add(
          `server ${server} has files on ${[...nodes].join(', ')}, but does not run there; change its placement to reach them`,
        )
      if (first === undefined || id === undefined) continue
      const chosen = hosts.find((node) => node === pins.pinOf(id, server)) ?? first
      await pins.move(id, server, chosen)
      if (pins.pinOf(id, server) !== chosen)
        warnings.add(`the calls of ${id} to server ${server} could not be led to ${chosen}, which has the files`)
      else if (nodes.size > 1)
        warnings.add(
          `${id} has files of server ${server} on ${[...nodes].join(', ')}, and reaches only those on ${chosen}`,
        )
    }
    // A node that has not applied a pin yet would send the next call elsewhere.
    if (groups.size > 0) await inventory.askAllNodes(catchUpOnFiles, null, catchUpMs)
    return [...warnings]
  }

  async #toUsersHere(successors: ReadonlyMap<string, string>): Promise<MovedFiles[]> {
    const { local, layers, programs, catchUp } = this.#ports
    await catchUp()
    const moved: MovedFiles[] = []
    for (const saved of await local.all()) {
      const [name, from = ''] = [saved.server as ServerName, saved.account]
      const account = successors.get(from)
      if (account === undefined) continue
      // A process may save as it exits, and one that starts meanwhile may not have seen the files.
      await Promise.all([local.stopProcesses(name, from), local.stopProcesses(name, account)])
      const trustDomain = saved.place === 'home' ? saved.trustDomain : undefined
      const home = programs.homeOf({ name, account, ...(trustDomain && { trustDomain }) })
      const outcome = await this.#move(saved, home, async () => {
        copyEarlierNote(this.#ports, name, from, account)
        if (saved.place === 'layer') return (await layers())?.giveToUser(saved, account, local.definitionOf(name))
        return this.#moveHome(saved.directory, home)
      })
      moved.push(...outcome)
      await local.stopProcesses(name, account)
    }
    return moved
  }

  /** Moves this node's files of a removed server to the present server of that name. Reports those that cannot move. */
  async #toServerHere({ revision, dryRun, ...removal }: Succession): Promise<MovedFiles[]> {
    const { local, layers, programs, registry, catchUp } = this.#ports
    await catchUp()
    const { name } = removal
    const removed = registry.state.tables.removed.get(removedKey(removal))
    if (removed === undefined || registry.entries.get(name)?.revision !== revision)
      throw new OperatingError('conflict', `server "${name}" was changed meanwhile`)
    const kept = (await local.all()).filter(
      (saved) => saved.server === name && local.removalOf(saved)?.id === removed.id,
    )
    const after = local.definitionOf(name)
    const before = after && formerDefinition(registry, removed, after)
    const wasReached = await Promise.all(
      kept.map(async (saved) => before !== undefined && local.isReached(saved, before)),
    )
    if (after === undefined || !wasReached.includes(true)) {
      const problem =
        after === undefined
          ? 'this node cannot run the server'
          : 'they belong to another version, or to other credentials'
      const stranded = await local.withSavedFiles(
        kept.filter(({ account }) => sharingOf(removed.registered.policy).hasFilesPerUser === (account !== undefined)),
      )
      // The files of a server with a volume are there, and pass on by its name.
      return removed.registered.policy.volume
        ? []
        : stranded.map(({ place, account: owner = null }) => ({ server: name, place, owner, problem }))
    }
    const moved: MovedFiles[] = []
    for (const saved of await local.withSavedFiles(kept.filter((_, at) => wasReached[at]))) {
      const { place, account } = saved
      const home = programs.homeOf({ ...after, ...(account && { account }) })
      const move = async (): Promise<void> => {
        await this.#stopped(after.name)
        if (saved.place === 'layer') return (await layers())?.giveToServer(saved, after)
        return this.#moveHome(saved.directory, home)
      }
      if (dryRun) moved.push({ server: name, place, owner: account ?? null, problem: null })
      else moved.push(...(await this.#move(saved, home, move)))
    }
    return moved
  }

  /** `home` is where a home's files go. Reports nothing for a directory that held only code and caches. */
  async #move(saved: SavedDirectory, home: string, move: () => Promise<void>): Promise<MovedFiles[]> {
    const { local } = this.#ports
    const { server, place, directory, account: owner = null } = saved
    const hadFiles = (await local.savedFiles(saved, 1)).length > 0
    const problem = await move().then(async () => {
      const left = await local.savedFiles(saved, filesNamedMax)
      const present = place === 'home' ? `in ${home}` : "with the server's tools"
      const remedy = `rename or delete either the old files below ${directory} or the present ones ${present}, and repeat this`
      return left.length > 0 ? namesTaken(left, remedy) : null
    }, describeError)
    return hadFiles ? [{ server, place, owner, problem }] : []
  }

  #moveHome(from: string, to: string): Promise<void> {
    const { files } = this.#ports
    return files.existsSync(to) ? moveFiles(files, from, to) : files.rename(from, to)
  }

  async #stopped(server: ServerName): Promise<void> {
    const { upstreams, clock } = this.#ports
    const deadline = clock.monotonic() + stopWaitMs
    while ([...(upstreams.get(server)?.state.instances ?? [])].length > 0) {
      if (clock.monotonic() > deadline) throw new OperatingError('timeout', 'the server did not stop')
      await pause(50, { clock })
    }
  }
}

/**
 * The removed server's last definition, as far as it selects directories. It is given the secrets of its successor, so
 * it selects none whose processes have seen others.
 */
function formerDefinition(
  registry: Ports['registry'],
  { name, registered }: RemovedServer,
  successor: ConfiguredServer,
): ConfiguredServer {
  const { server } = checkEntry(name, openEntry(name, registered, registry), registry)
  const secrets = successor.trustDomain?.split('/')[0]
  const trustDomain = secrets && [secrets, registered.incarnation ?? []].flat().join('/')
  return { ...server, packageId: registry.entryOf(registered).package?.id ?? null, ...(trustDomain && { trustDomain }) }
}
