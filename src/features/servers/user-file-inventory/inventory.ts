/** Gathers what the cluster stores for users: volumes from the replicated state, and directories from every node. */
import type { NodeId } from '../../../model/ids.ts'
import type { ServerPolicy } from '../../../model/server/server-policy.ts'
import { hasSharedVolume, hasUserVolumes } from '../../../model/server/volume.ts'
import type { Rpc, RpcMethod } from '../../../net/peers/rpc.ts'
import type { ReadonlyTable } from '../../../state/machine/module.ts'
import type { Registry } from '../registry/registry.ts'
import type { VolumeRecord } from '../volumes/state.ts'
import { readUserVolumeKey } from '../volumes/per-user/state.ts'
import type { FileInventory, StoredFiles } from './inventory-types.ts'
import type { LocalFiles, SavedDirectory } from './local-files.ts'

/** A directory with saved files. `owner` is a credential key, or null if all users share the directory. */
export type FoundFiles = Pick<SavedDirectory, 'server' | 'place'> & {
  readonly owner: string | null
  readonly isReached: boolean
  readonly limits?: StoredFiles['limits']
  readonly isOfRemoved: boolean
  /** The id of its server's removal, while that can be undone. */
  readonly removal: number | null
}

/** An absent list matches everything. */
export type FileQuery = { readonly servers?: readonly string[]; readonly owners?: readonly (string | null)[] }

export type NodeAnswers<Item> = {
  readonly found: (Item & { readonly node: NodeId })[]
  readonly silentNodes: NodeId[]
}

export type InventoryPorts = {
  readonly node: NodeId
  readonly rpc: Rpc
  readonly members: () => readonly NodeId[]
  readonly reachable: (node: NodeId) => boolean
  readonly registry: Registry
  readonly local: LocalFiles
  readonly volumes: ReadonlyTable<VolumeRecord>
  readonly userVolumes: ReadonlyTable<VolumeRecord>
  /** The id of each known principal, by credential key. */
  readonly principals: () => ReadonlyMap<string, string>
}

const findFiles: RpcMethod<FileQuery, FoundFiles[]> = { name: 'user-files.find' }
const findTimeoutMs = 10_000

export class Inventory {
  readonly #ports: InventoryPorts

  constructor(ports: InventoryPorts) {
    this.#ports = ports
    ports.rpc.handle(findFiles, (query) => this.#findHere(query))
  }

  /** The files that the present definitions of these servers reach. Default: all servers. */
  async of(names?: readonly string[]): Promise<FileInventory> {
    const { registry, principals } = this.#ports
    const wanted = names ?? [...registry.entries.keys()]
    const servers = wanted.filter((name) => {
      const policy = registry.entries.get(name)?.policy
      return Boolean(policy?.sandbox) || Boolean(policy?.package)
    })
    const { found = [], silentNodes = [] } = servers.length === 0 ? {} : await this.find({ servers })
    const ids = found.length === 0 ? new Map<string, string>() : principals()
    // A user whose process has moved has a directory on several nodes.
    const directories = new Map<string, StoredFiles>()
    for (const { server, place, owner, limits } of found.filter(
      (each) => each.isReached && !this.#isLeftBehind(each),
    )) {
      const user = owner === null ? null : { key: owner, principal: ids.get(owner) ?? null }
      const key = `${server}/${place}/${owner}`
      // Only the files of one directory can move into a volume.
      directories.set(key, { server, place, user, bytes: null, limits: directories.has(key) ? undefined : limits })
    }
    const policies = wanted.flatMap((name) => registry.entries.get(name)?.policy ?? [])
    return { files: [...policies.flatMap((policy) => this.volumesOf(policy)), ...directories.values()], silentNodes }
  }

  /** A server with a shared volume runs on the node that has claimed it. What it has left on another is already out of its sight. */
  #isLeftBehind({ server, node }: FoundFiles & { readonly node: NodeId }): boolean {
    const { registry, volumes } = this.#ports
    const policy = registry.entries.get(server)?.policy
    return policy !== undefined && hasSharedVolume(policy) && (volumes.get(server)?.node ?? node) !== node
  }

  /** Also finds the directories of earlier versions and of removed servers. */
  find(query: FileQuery, timeoutMs = findTimeoutMs): Promise<NodeAnswers<FoundFiles>> {
    return this.askAllNodes(findFiles, query, timeoutMs)
  }

  async askAllNodes<Input, Item>(
    method: RpcMethod<Input, Item[]>,
    input: Input,
    timeoutMs: number,
  ): Promise<NodeAnswers<Item>> {
    const { node: self, rpc, members, reachable } = this.#ports
    const mayAsk = (node: NodeId): boolean => node === self || reachable(node)
    const nodes = members()
    const answers = await Promise.all(
      nodes.map(async (node) =>
        mayAsk(node) ? rpc.request(node, method, input, { timeoutMs }).catch(() => null) : null,
      ),
    )
    return {
      found: nodes.flatMap((node, at) => (answers[at] ?? []).map((item) => ({ ...item, node }))),
      silentNodes: nodes.filter((_, at) => answers[at] === null),
    }
  }

  /** The users' volumes that hold a file, including those of removed servers. */
  usedUserVolumes(): ReturnType<typeof readUserVolumeKey>[] {
    return this.#ports.userVolumes
      .entries()
      .flatMap(([key, { entries }]) => (entries > 0 ? readUserVolumeKey(key) : []))
  }

  /** The volumes that this definition would use. */
  volumesOf(policy: ServerPolicy): StoredFiles[] {
    const { volumes, userVolumes } = this.#ports
    const server = policy.name
    const describe = (record: VolumeRecord | undefined, user: StoredFiles['user']): StoredFiles[] =>
      record === undefined || record.entries === 0 ? [] : [{ server, place: 'volume', user, bytes: record.bytes }]
    if (hasSharedVolume(policy)) return describe(volumes.get(server), null)
    if (!hasUserVolumes(policy)) return []
    return userVolumes
      .entries({ prefix: `${server}/` })
      .flatMap(([key, record]) =>
        describe(record, { key: readUserVolumeKey(key).owner, principal: record.user?.principal || null }),
      )
  }

  async #findHere(query: FileQuery): Promise<FoundFiles[]> {
    const { local } = this.#ports
    const servers = query.servers && new Set(query.servers)
    const owners = query.owners && new Set(query.owners)
    const matching = (await local.all()).filter(
      ({ server, account = null }) => servers?.has(server) !== false && owners?.has(account) !== false,
    )
    const found: FoundFiles[] = []
    for (const saved of await local.withSavedFiles(matching)) {
      const { server, place, account: owner = null } = saved
      const limits = await local.keepingLimits(saved)
      found.push({
        server,
        place,
        owner,
        // After a change of `volume.bytesMax`, the server uses its earlier layer until its next start.
        isReached: limits !== undefined || (await local.isReached(saved)),
        limits,
        isOfRemoved: local.isOfRemoved(saved),
        removal: local.removalOf(saved)?.id ?? null,
      })
    }
    return found
  }
}
