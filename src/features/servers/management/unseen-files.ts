/**
 * After an update, a server may no longer see files that it wrote earlier, although they are still in its volume or on
 * its node. To its users, that looks like lost data. This file asks the server's node for such files, and writes
 * warnings that say how to get them back.
 */
import type { NodeId } from '../../../model/ids.ts'
import type { ConfiguredServer } from '../../../model/server/configured-server.ts'
import { keptFilesPrefix, unseenFilesPrefix } from '../../../model/server/package.ts'
import type { ServerPolicy } from '../../../model/server/server-policy.ts'
import { pendingUpload } from '../../../model/server/upload.ts'
import { hasUserVolumes, uncountedFilesText, unusedFilesText } from '../../../model/server/volume.ts'
import type { Rpc } from '../../../net/peers/rpc.ts'
import { termsOf } from '../packages/core/layout.ts'
import { readFilesLostBy, readUnseenFiles, type LostFiles } from '../packages/views.ts'
import { versionStartedWith, type VersionTables } from '../registry/state/versions.ts'
import { asNull } from './diagnostics.ts'

const showTimeoutMs = 2000
/** The node unpacks the next upload. */
const forecastTimeoutMs = 10_000

const whyHidden =
  'possible causes are a link from node_modules into its own code, over 40,000 entries there, and an update under an earlier release'

function keptWarning(server: ServerPolicy['name'], files: readonly string[], isOfUsers: boolean): string[] {
  if (files.length === 0) return []
  const user = isOfUsers ? ' --user USER' : ''
  return [
    `${keptFilesPrefix} (${files.join(', ')}); if they are data, leave them out of the code; to use a shipped file instead, unpack "quorate server volume export ${server} FILE${user}", delete the file, and run "tar -c . | quorate server volume import ${server}${user}"`,
  ]
}

/** For `server show`. */
export async function unseenFileWarnings(rpc: Rpc, policy: ServerPolicy, node: NodeId): Promise<string[]> {
  if (!policy.package || !policy.volume) return []
  const server = policy.name
  const found = await rpc.request(node, readUnseenFiles, { server }, { timeoutMs: showTimeoutMs }).catch(asNull)
  const { hidden = [], setAside = [], renamed = [], left = [], kept = [] } = found ?? {}
  const returnable = setAside.filter((file) => !renamed.includes(file))
  const user = hasUserVolumes(policy) ? ' --user USER' : ''
  const byHand = `"quorate server volume export ${server} FILE${user}" saves them`
  return [
    ...keptWarning(server, kept, hasUserVolumes(policy)),
    ...left.map(
      ({ directory, files }) =>
        `it no longer sees files that it saved outside its volume (${files.join(', ')}); they are on ${node} in ${directory}/code; copy what you need from there; to end this warning, delete them once no rollback needs them`,
    ),
    renamed.length > 0 &&
      `${unseenFilesPrefix} (${renamed.join(', ')}), because a version has replaced them with its own files; a rollback does not bring them back; to use them, unpack "quorate server volume export ${server} FILE${user}", remove ".replaced-ID" from their names, and run "tar -c . | quorate server volume import ${server}${user}"`,
    returnable.length > 0 &&
      `${unseenFilesPrefix} (${returnable.join(', ')}), because a version has replaced them with its own files; they return with a rollback to the version that wrote them, and ${byHand}`,
    hidden.length > 0 &&
      `${unseenFilesPrefix} (${hidden.join(', ')}), because this version does not run from the directory that has them; ${whyHidden}; they return with a rollback to the version that wrote them, and ${byHand}`,
  ].filter((warning) => warning !== false)
}

export type Update = {
  readonly before: ServerPolicy
  readonly after: ConfiguredServer
  readonly versions: VersionTables
}

/** For the plan of an update that replaces the processes on these nodes. `features/consequences` warns if the server loses its volume, or its path to it. */
export async function lostFileWarnings(
  rpc: Rpc,
  { before, after, versions }: Update,
  nodes: readonly NodeId[],
): Promise<string[]> {
  const { name: server, package: code } = after
  if (!before.package || !before.volume || !after.volume || hasUserVolumes(before) !== hasUserVolumes(after)) return []
  if (code?.upload === pendingUpload) return []
  const next = { hasPackage: Boolean(code), upload: code?.upload ?? null, installs: code?.install === true }
  const query = { server, ...next, terms: { ...termsOf(after), bytesMax: null } }
  const warningsOf = (lost: LostFiles | null): string[] => {
    const kept = keptWarning(server, lost?.kept ?? [], hasUserVolumes(after))
    if (lost === null || lost.files.length === 0) return kept
    const what = `files in its volume (${lost.files.join(', ')}), because it does not run from the directory that has them`
    const version = versionStartedWith(versions, server, lost.startedWith)
    return [unusedFilesText(server, code ? `${what}; ${whyHidden}` : what, false, version), ...kept]
  }
  const answers = await Promise.all(
    nodes.map((node) =>
      rpc.request(node, readFilesLostBy, query, { timeoutMs: forecastTimeoutMs }).then(warningsOf, asNull),
    ),
  )
  // Every replica has the same directories in its volumes, so one answer is enough.
  if (nodes.length > 0 && answers.every((answer) => answer === null)) return [uncountedFilesText(server, nodes)]
  return [...new Set(answers.flatMap((answer) => answer ?? []))]
}
