/** Warns of data that would not follow a server to another node. `server show` and the plan of a drain say the same. */
import { homedir } from 'node:os'
import path from 'node:path'
import { writingToolsOf } from '../../../mcp/routing/writing-tools.ts'
import type { ConfiguredServer } from '../../../model/server/configured-server.ts'
import { ownDirectoryPrefix } from '../../../model/server/package.ts'
import { isWithin, temporaryFolders } from '../../../model/server/sandbox.ts'
import type { NodeId, ServerName } from '../../../model/ids.ts'
import {
  hasUserVolumes,
  leavesFilesBehind,
  unusedFilesText,
  unusedVolume,
  volumeReference,
  volumeVariable,
} from '../../../model/server/volume.ts'
import type { Rpc, RpcMethod } from '../../../net/peers/rpc.ts'
import { readFilesBesideCode, readUnstoredCode, type UnstoredCode } from '../packages/views.ts'
import { asNull } from './diagnostics.ts'
import type { Registry } from '../registry/registry.ts'
import type { ReplicaIndex } from '../../../model/server/replica-table.ts'
import { sharingOf } from '../../../model/server/sharing.ts'
import { CallEvidence } from '../volumes/call-evidence.ts'
import type { findStrayFiles } from '../volumes/stray-files.ts'
import { readLeftFiles, type LeftFiles } from '../volumes/per-user/left-files.ts'
import { userVolumesView } from '../volumes/per-user/views.ts'
import { unseenFileWarnings } from './unseen-files.ts'
import type { StoredVolumes } from './volume-warnings.ts'

export type DataWarningParts = StoredVolumes & {
  readonly rpc: Rpc
  readonly registry: Pick<Registry, 'entries' | 'state'>
  readonly replicas: ReplicaIndex
}

/** The first words of the warning about files that a newer package would not get. */
export const besideCode = 'it writes files beside its code'

/** For the plan of an update that looks for a newer package. `warnings` are those that the plan has so far. */
export function newerPackageWarnings(
  before: Pick<ConfiguredServer, 'volume'> | undefined,
  { name, volume }: Pick<ConfiguredServer, 'name' | 'volume'>,
  warnings: readonly string[],
): string[] {
  // A new volume takes those files in. One that the server has had already does not hold them.
  const addsVolume = Boolean(volume) && !before?.volume
  if (addsVolume || warnings.some(leavesFilesBehind) || !warnings.some((each) => each.startsWith(besideCode))) return []
  return [`if there is a newer package, ${unusedFilesText(name, 'the files beside its code', false)}`]
}

/** The first words of the warning about files in a folder that the operator has chosen. */
export const inHostFolder = 'it writes to a folder in its sandbox.write'

/**
 * The warnings of `server show`. Replicas are alike, so one node speaks for all, except about the files of users.
 * `nodes` have a replica. Users may also have left files on any other of the `reachable` nodes.
 */
export async function dataWarnings(
  parts: DataWarningParts,
  server: ServerName,
  nodes: readonly NodeId[],
  reachable: readonly NodeId[],
): Promise<string[]> {
  const { policy, rollout } = parts.registry.entries.get(server) ?? {}
  const hasUsers = policy !== undefined && sharingOf(policy).keepsUserState
  const asked = nodes.slice(0, hasUsers ? userNodesAskedMax : nodesAskedMax)
  // During a rollout, the node may answer for the version that is about to end.
  const settled = rollout?.status === 'running' ? undefined : policy
  const others = hasUserVolumes(settled) ? reachable.filter((node) => !nodes.includes(node)) : []
  const leftOn = async (node: NodeId): Promise<string | null> =>
    leftBehind(server, node, await parts.rpc.request(node, readLeftFiles, { server }, { timeoutMs: answerMs }))
  const [left, answers, unseen, unstored] = await Promise.all([
    Promise.all(others.slice(0, userNodesAskedMax).map((node) => leftOn(node).catch(asNull))),
    Promise.all(asked.map((node) => dataWarning(parts, server, node))),
    Promise.all(asked.map(async (node) => (settled ? unseenFileWarnings(parts.rpc, settled, node) : []))),
    policy?.package && policy.volume && nodes[0]
      ? parts.rpc.request(nodes[0], readUnstoredCode, { server }, { timeoutMs: answerMs }).catch(asNull)
      : null,
  ])
  const found = [...answers, ...left].filter((answer) => answer !== null)
  const inVolume = [...new Set(unseen.flat()), ...(unstored ? [outsideVolume(unstored, hasUserVolumes(policy))] : [])]
  if (hasUserVolumes(policy)) return [...inVolume, ...found.slice(0, nodesAskedMax)]
  const withFiles = asked.filter((_, at) => answers[at] !== null)
  const onOthers = hasUsers && found.length > 1 ? `; its users' files are on ${withFiles.join(', ')}` : ''
  return [...inVolume, ...found.slice(0, 1).map((first) => first + onOthers)]
}

/**
 * Warns that a directory of the server's code is not in its volume. The warning does not wait until the server has
 * written there, because that data is left behind once the server moves.
 */
function outsideVolume({ module, obstacle }: UnstoredCode, isOfUsers: boolean): string {
  const directory = `${ownDirectoryPrefix}${module === undefined ? '' : ` node_modules/${module}`}`
  const volume = isOfUsers ? "the users' volumes" : 'its volume'
  const why =
    obstacle === 'link'
      ? 'has a symbolic link that leads out of it, or from node_modules into it'
      : 'has too many files and folders'
  return `${directory} ${why}, so anything that it saves beside its code is not in ${volume}; if it saves there, tell it to keep its data in ${volumeReference}`
}

/** An import replaces the whole volume, so the advice starts from an export. */
function leftBehind(server: string, node: string, [first, ...more]: readonly LeftFiles[]): string | null {
  if (first === undefined) return null
  const { owner, directory, isHome, place = '.package/main' } = first
  // The others may have another owner, or another place in a volume.
  const also = more.length === 0 ? '' : `; "quorate server show ${server}" then names the next such directory`
  return `a user has files on ${node} that are not in their volume, in ${directory}; to keep them, unpack "quorate server volume export ${server} --user ${owner}", add them${isHome ? '' : ` under ${place}`}, run "tar -c . | quorate server volume import ${server} --user ${owner}", and delete the originals${also}`
}

/** As `askForData`, but also null if the node does not answer. */
export function dataWarning(...question: Parameters<typeof askForData>): Promise<string | null> {
  return askForData(...question).catch(asNull)
}

/**
 * Asks one node whether the server keeps files there that no volume stores, and returns a warning with the remedy. Null
 * if there is no evidence.
 */
export async function askForData(
  parts: DataWarningParts,
  server: ServerName,
  node: NodeId,
  timeoutMs = answerMs,
): Promise<string | null> {
  const { rpc, registry, replicas, volumes, userVolumes } = parts
  const { policy, update, source } = registry.entries.get(server) ?? {}
  if (policy?.transport !== 'stdio') return null
  const isOfUsers = hasUserVolumes(policy)
  // The node may still run the previous version, and would name the files that this update is about to put in volumes.
  if (isOfUsers && update !== undefined && !hasUserVolumes(update.previous.policy)) return null
  const left = isOfUsers ? await rpc.request(node, readLeftFiles, { server }, { timeoutMs }) : null
  if (left !== null && left.length > 0) return leftBehind(server, node, left)
  const stored = isOfUsers ? userVolumesView(userVolumes, server, policy) : volumes.get(server)
  const isVolumeUsed = Boolean(policy.volume) && (stored?.entries ?? 0) > 0
  // One volume for a server that keeps its users apart would show each of them the others' data.
  const isPerUser = sharingOf(policy).keepsUserState || sharingOf(policy).keepsSessionState
  const change =
    source === 'file'
      ? `set "volume" in its entry`
      : `run "quorate server update ${server} --${isPerUser ? 'user-volumes' : 'volume'}"`
  const addVolume = `to keep such files, ${change}`
  const beside = policy.package && (await rpc.request(node, readFilesBesideCode, { server }, { timeoutMs }))
  if (beside && beside.length > 0) {
    // The node still runs the previous version, whose files this update puts in the volume.
    if (policy.volume && update !== undefined && !update.previous.policy.volume) return null
    const cure = policy.volume ? `tell it to keep its data in ${volumeReference}` : addVolume
    return `${besideCode} (${beside.join(', ')}), which stay on ${node} when it moves, and which a version with another package, command or environment does not get; ${cure}`
  }
  const seen = await rpc.request(node, readFiles, { server, isVolumeUsed }, { timeoutMs })
  const remedy = `tell it to keep its data in ${volumeReference}, in an argument or a variable${policy.volume?.home ? '' : ', or set volume.home if it writes to its home'}`
  // The operator has chosen that folder, so its files are not meant for a volume.
  if (seen.areInWriteFolders === true && policy.placement.where['node'] !== undefined) return null
  if (seen.areInWriteFolders === true)
    return `${inHostFolder}, whose files stay on ${node} when it moves (${seen.files.join(', ')}); unless its nodes share that folder, keep the server there: quorate server update ${server} --where node=${node}`
  if (seen.areTemporary === true) {
    const tell = `tell it to keep its data in ${volumeReference}, in an argument, a variable or its cwd`
    return `it writes files in its sandbox's temporary directory, which are lost whenever it stops (${seen.files.join(', ')}); ${policy.volume ? tell : `${addVolume}, and ${tell}`}`
  }
  if (seen.files.length > 0) {
    const where = `it writes files outside ${policy.volume ? 'its' : 'a'} volume, which stay on ${node} when it moves (${seen.files.join(', ')})`
    return `${where}; ${policy.volume ? remedy : policy.sandbox ? addVolume : `${addVolume}, and unless they are in its home, tell it to keep them in ${volumeReference}`}`
  }
  if (!policy.volume || isVolumeUsed || seen.defaults === null) return null
  if (writingToolsOf(policy, replicas().get(server)?.values() ?? []).length === 0) return null
  return `${unusedVolume}, so files that it writes to ${seen.defaults} stay on ${node} when it moves; ${remedy}`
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
  const evidenceOf = new WeakMap<ConfiguredServer, CallEvidence>()
  rpc.handle(readFiles, async ({ server: name, isVolumeUsed }) => {
    const server = definition(name)
    if (server?.link.kind !== 'stdio') return { files: [], defaults: null }
    const { link, sandbox, volume: settings } = server
    const pids = [...processes()].flatMap(([pid, owner]) => (owner === name ? [pid] : []))
    const own = sandbox ? path.basename(homeOf(server)) : undefined
    const evidence = evidenceOf.get(server) ?? new CallEvidence((time) => wasInCall(name, time))
    evidenceOf.set(server, evidence)
    const files = await disk.findStrayFiles({
      name,
      home: own,
      sandbox: sandbox ?? null,
      pids,
      wasInCall: evidence.wasInCall,
      hasOtherWriter: evidence.hasOtherWriter,
      words: [...link.args, ...Object.values(link.env)],
      dataDir,
      ignoresOldFiles: isVolumeUsed,
      isPrivate: sharingOf(server).hasFilesPerUser || sharingOf(server).keepsSessionState,
      volume: settings ? link.env[volumeVariable] : undefined,
      // The node's own process serves no user, and `left-files.ts` searches the homes that volumes have replaced.
      homes: hasUserVolumes(server) ? (settings?.home ? 'none' : 'callers') : undefined,
    })
    const isInWriteFolder = (file: string): boolean =>
      (sandbox ? sandbox.write : []).some((each) => isWithin(file, path.resolve(each)))
    if (files.length > 0 && files.every(isInWriteFolder)) return { files, defaults: null, areInWriteFolders: true }
    const isTemporary = (file: string): boolean =>
      temporaryFolders.some((each) => isWithin(file, each)) &&
      !isInWriteFolder(file) &&
      !isWithin(file, path.resolve(dataDir))
    if (sandbox && files.some(isTemporary))
      return { files: files.filter(isTemporary), defaults: null, areTemporary: true }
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
  { files: readonly string[]; defaults: string | null; areInWriteFolders?: boolean; areTemporary?: boolean }
> = { name: 'volumes.stray-files' }
const answerMs = 2000
const nodesAskedMax = 5
const userNodesAskedMax = 100
