/** A server's volume: a directory that follows it from node to node. With `per: principal`, each user has one. */
export type VolumeSettings = {
  readonly bytesMax: number
  /** Unset means `server`. */
  readonly per?: VolumeOwner
  /** The limit on all users' volumes together. Set exactly with `per: principal`. */
  readonly totalBytesMax?: number
  /** The volume is the server's `$HOME`. */
  readonly home?: true
  /** Patterns of paths that are not stored. */
  readonly exclude?: readonly string[]
  /** A sandbox keeps /tmp in memory, although the volume is the home. */
  readonly tmp?: false
}

export const volumeOwners = ['server', 'principal'] as const
export type VolumeOwner = (typeof volumeOwners)[number]

type Definition = { readonly volume?: VolumeSettings | null } | undefined

/** Whether the server has one volume, which all its callers share. */
export function hasSharedVolume(server: Definition): boolean {
  return Boolean(server?.volume) && !hasUserVolumes(server)
}

export function hasUserVolumes(server: Definition): boolean {
  return server?.volume?.per === 'principal'
}

export const volumeVariable = 'QUORATE_VOLUME'

/** Where a sandbox shows a volume, unless that has data from before feature level 14. */
export const fixedVolumePath = '/volume'

/** The folder of a volume that a sandbox shows as /tmp. */
export const tmpFolder = '.sandbox-tmp'

/** Marks the empty files and directories that the node makes in a volume to mount something. They are not stored. */
export const mountPointMode = 0o1500
export const isMountPoint = (mode: number): boolean => (mode & 0o1777) === mountPointMode

/** Stays unexpanded in a definition, because only the node that runs the server knows the directory. */
export const volumeReference = `\${${volumeVariable}}`

type Link = {
  readonly kind: string
  readonly args?: readonly string[]
  readonly env?: Readonly<Record<string, string>>
  readonly cwd?: string | null
}

/** Whether a server's link tells it of its volume, so that it keeps its data there by itself. */
export function refersToVolume(link: Link): boolean {
  return [...(link.args ?? []), ...Object.values(link.env ?? {}), link.cwd].some((text) =>
    text?.includes(volumeReference),
  )
}

/**
 * The warning of an update that leaves files behind. `isLater`: the update keeps the process, as a change of
 * `volume.bytesMax` does, and so does its rollback. `version` is the one to return to, if that is not the present one.
 */
export function unusedFilesText(server: string, what: string, isLater: boolean, version?: number): string {
  const loss = `this version of server ${server} does not use ${what}`
  const rollback = `"quorate server rollback ${server}${version === undefined ? '' : ` ${version}`}"`
  return isLater
    ? `from its next start, ${loss}; ${rollback} and a restart return to them`
    : `${loss}; ${rollback} returns to them`
}

/** Takes the place of that warning if the nodes did not say which files they have. It needs the same consent. */
export function uncountedFilesText(server: string, nodes: readonly string[]): string {
  const loss = unusedFilesText(server, 'the files that it may have saved there', false)
  return `${nodes.join(', ')} did not answer in time, so it is possible that ${loss}; to have them counted, try again`
}

/** Whether a warning comes from `unusedFilesText`. */
export const leavesFilesBehind = (warning: string): boolean =>
  /this version of server \S+ does not use (?:the )?files /.test(warning)

/** The first words of the only warning about a server's files that is a guess, and so names no file. */
export const unusedVolume = 'its volume is empty and its entry does not refer to it'
