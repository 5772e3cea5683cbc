/**
 * What an operator should know about user volumes: who can read them, which are unused, and what a new one starts with.
 */
import type { ServerPolicy } from '../../../model/server/server-policy.ts'
import { hasUserVolumes, unusedFilesText } from '../../../model/server/volume.ts'
import { sharingOf, type Entry } from '../../../model/server/sharing.ts'
import type { VolumeRecord } from '../volumes/state.ts'
import { userVolumesView, type UserVolumeTable } from '../volumes/per-user/views.ts'
import { sizeText } from '../../../std/text/bytes.ts'
import { counted } from '../../../std/text/plural.ts'

export type StoredVolumes = {
  readonly volumes: { get(server: string): VolumeRecord | undefined }
  readonly userVolumes: UserVolumeTable
}

type Definition = Pick<ServerPolicy, 'name' | 'volume' | 'sandbox' | 'package'> & Entry
type NextDefinition = Definition & { readonly hasOtherSecrets: boolean; readonly hasAuthentication: boolean }

export function volumeWarnings(stored: StoredVolumes, server: Definition, hasAuthentication: boolean): string[] {
  const { name, sandbox } = server
  if (!hasUserVolumes(server)) return keptUserVolumes(stored, name)
  const bytes = stored.volumes.get(name)?.bytes ?? 0
  return [
    hasAuthentication &&
      !sandbox &&
      "without a sandbox, each user's process can read the volumes of the other users on its node; to keep them apart, give it one (--sandbox)",
    bytes > 0 &&
      `this version does not use the volume that all users shared (${sizeText(bytes)}), which is kept; to give it to a user, run "quorate server volume export ${name} FILE" and "quorate server volume import ${name} FILE --user USER"`,
  ].filter((warning) => warning !== false)
}

/**
 * For a change that makes a volume the server's home, or turns user volumes on or off. It repeats the sentences of
 * `server show`, so that a dry run has them.
 */
export function volumeChangeWarnings(stored: StoredVolumes, before: ServerPolicy, after: NextDefinition): string[] {
  if (hasUserVolumes(before) === hasUserVolumes(after)) return nodeHomeWarnings(before, after)
  return [
    ...nodeHomeWarnings(before, after),
    ...(hasUserVolumes(after) ? [turningOn(stored, before, after)] : []),
    ...volumeWarnings(stored, after, after.hasAuthentication),
  ]
}

/** Other programs write to the node's home too, so nobody can tell whether the server has files there. */
function nodeHomeWarnings(before: ServerPolicy, { name, volume }: Definition): string[] {
  if (before.transport !== 'stdio' || before.sandbox || before.volume?.home || !volume?.home) return []
  const user = volume.per === 'principal' ? ' --user USER' : ''
  return [
    `${unusedFilesText(name, "files that it may have saved in its node's home", false)}; to put them into the volume, pack them with tar, and run "quorate server volume import ${name} FILE${user}"`,
  ]
}

function keptUserVolumes({ userVolumes }: StoredVolumes, name: string): string[] {
  const kept = userVolumesView(userVolumes, name, undefined)
  if (kept === null) return []
  const what = kept.users === 1 ? 'the volume of 1 user' : `the volumes of ${kept.users} users`
  return [
    `this version does not use ${what} (${sizeText(kept.bytes)}), and nothing is deleted or merged; --user-volumes brings the files back, "quorate server volume export ${name} --user USER" saves them, and "quorate server volume delete ${name} --user '*'" deletes them`,
  ]
}

function turningOn({ userVolumes }: StoredVolumes, before: Definition, after: NextDefinition): string {
  const users = userVolumesView(userVolumes, after.name, undefined)?.users ?? 0
  const returning = `${counted(users, 'user gets', 'users get')} back the volume that they had, as it was then; `
  return `${users > 0 ? returning : ''}a new volume ${startOf(before, after)}`
}

/** The rules are in `volumes/per-user/earlier-files.ts`. */
function startOf(before: Definition, after: NextDefinition): string {
  if (!sharingOf(before).keepsUserState || !after.hasAuthentication)
    return 'starts empty, because the files that the server has saved so far belong to no single user; they stay where they are'
  if (after.hasOtherSecrets)
    return "starts empty, because this version sees other secrets than the one that saved the users' files; to keep those files, change the secrets in a later update"
  const hasHome = Boolean(before.sandbox && after.sandbox && after.volume?.home)
  const places = [hasHome && 'in their sandbox home', before.package && "beside the package's code"].filter(Boolean)
  return places.length === 0 ? 'starts empty' : `starts with the files that its user has ${places.join(' and ')}`
}
