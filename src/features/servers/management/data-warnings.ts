/** Warns of data that would not follow a server to another node. `server show` and the plan of a drain say the same. */
import { homedir } from 'node:os'
import path from 'node:path'
import { writingToolsOf } from '../../../mcp/routing/writing-tools.ts'
import type { ConfiguredServer } from '../../../model/configured-server.ts'
import { levelOf } from '../../../model/feature-level.ts'
import type { NodeId, ServerName } from '../../../model/ids.ts'
import { volumeReference, volumeVariable } from '../../../model/volume.ts'
import type { Rpc, RpcMethod } from '../../../net/peers/rpc.ts'
import { readFilesBesideCode } from '../packages/views.ts'
import { asNull } from './diagnostics.ts'
import type { Registry } from '../registry/registry.ts'
import type { ReplicaIndex } from '../../../model/replica-table.ts'
import type { VolumeRecord } from '../volumes/state.ts'
import type { findStrayFiles } from '../volumes/stray-files.ts'

export type DataWarningParts = {
  readonly rpc: Rpc
  readonly registry: Pick<Registry, 'entries' | 'state'>
  readonly replicas: ReplicaIndex
  readonly volumes: { get(server: string): VolumeRecord | undefined }
}

/** How the warning of data that a newer package would not get begins. */
export const besideCode = 'it writes files beside its code'

/** Replaces the advice to add a volume, where following it would show each user the others' data. */
const volumeJoinsUsers = 'only a volume would keep them, but all users would then share one process and its files'

/** Null if there is no evidence, or the node does not answer. */
export async function dataWarning(parts: DataWarningParts, server: ServerName, node: NodeId): Promise<string | null> {
  const { rpc, registry, replicas, volumes } = parts
  const policy = registry.entries.get(server)?.policy
  if (policy?.transport !== 'stdio' || registry.state.featureLevel < levelOf.dataWarnings) return null
  const isVolumeUsed = Boolean(policy.volume) && (volumes.get(server)?.entries ?? 0) > 0
  const caveat = ['principal', 'session'].includes(policy.isolation) ? volumeJoinsUsers : undefined
  const beside =
    policy.package && (await rpc.request(node, readFilesBesideCode, { server }, { timeoutMs }).catch(asNull))
  if (beside && beside.length > 0) {
    const cure = policy.volume ? `tell it to keep its data in ${volumeReference}` : (caveat ?? 'give it a volume')
    return `${besideCode} (${beside.join(', ')}), which stay on ${node} when it moves, and which a version with another package, command or environment does not get; ${cure}`
  }
  const seen = await rpc.request(node, readFiles, { server, isVolumeUsed }, { timeoutMs }).catch(asNull)
  if (seen === null) return null
  const remedy = `tell it to keep its data in ${volumeReference}, in an argument or a variable${policy.volume?.home ? '' : ', or set volume.home if it writes to its home'}`
  if (seen.files.length > 0) {
    const where = `it writes files outside ${policy.volume ? 'its' : 'a'} volume, which stay on ${node} when it moves (${seen.files.join(', ')})`
    return `${where}; ${policy.volume ? remedy : (caveat ?? `give it a volume and ${remedy}`)}`
  }
  if (!policy.volume || isVolumeUsed || seen.defaults === null) return null
  if (writingToolsOf(policy, replicas().get(server)?.values() ?? []).length === 0) return null
  return `its volume is empty and its entry does not refer to it, so files that it writes to ${seen.defaults} stay on ${node} when it moves; ${remedy}`
}

export type LocalFileParts = {
  readonly rpc: Rpc
  readonly disk: { readonly findStrayFiles: typeof findStrayFiles }
  readonly dataDir: string
  readonly homeOf: (server: ConfiguredServer) => string
  readonly definition: (server: ServerName) => ConfiguredServer | undefined
  /** The server of each process that this node has started. */
  readonly processes: () => ReadonlyMap<number, string>
  readonly wasInCall: (server: ServerName, time: number) => boolean
}

/** Answers other nodes' questions about the files of this node's servers. */
export function serveStrayFiles(parts: LocalFileParts): void {
  const { rpc, disk, dataDir, homeOf, definition, processes, wasInCall } = parts
  rpc.handle(readFiles, async ({ server: name, isVolumeUsed }) => {
    const server = definition(name)
    if (server?.link.kind !== 'stdio') return { files: [], defaults: null }
    const { link, sandbox, volume: settings } = server
    const pids = [...processes()].flatMap(([pid, owner]) => (owner === name ? [pid] : []))
    const own = sandbox ? path.basename(homeOf(server)) : undefined
    const files = await disk.findStrayFiles({
      name,
      home: own,
      sandbox: sandbox ?? null,
      pids,
      wasInCall: (time) => wasInCall(name, time),
      dataDir,
      ignoresOldFiles: isVolumeUsed,
      volume: settings ? link.env[volumeVariable] : undefined,
    })
    const { [volumeVariable]: volume = volumeReference, ...env } = link.env
    const refers = [...link.args, ...Object.values(env), link.cwd ?? ''].some(
      (text) => text.includes(volume) || text.includes(volumeReference),
    )
    // A sandbox leaves no other place to write to, so there the search is conclusive.
    if (refers || sandbox || settings?.home) return { files, defaults: null }
    const home = 'HOME' in env ? 'its home' : `its home (${homedir()})`
    const cwd = link.cwd ? 'its working directory' : `its working directory (${path.resolve()})`
    return { files, defaults: `${home} or ${cwd}` }
  })
}

/** `defaults`: where a server that is not told of its volume would write unseen. */
const readFiles: RpcMethod<
  { server: ServerName; isVolumeUsed: boolean },
  { files: readonly string[]; defaults: string | null }
> = { name: 'volumes.stray-files' }
const timeoutMs = 2000
