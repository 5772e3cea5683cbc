/** A server's volume: a directory that follows it from node to node. */
export type VolumeSettings = {
  readonly bytesMax: number
  /** The volume is the server's `$HOME`. */
  readonly home?: true
  /** Patterns of paths that are not stored. */
  readonly exclude?: readonly string[]
}

export const volumeVariable = 'QUORATE_VOLUME'

/** Stays unexpanded in a definition, because only the node that runs the server knows the directory. */
export const volumeReference = `\${${volumeVariable}}`

const homeLevel = 4

/**
 * The `volume` key that `--volume` writes. A server that is never told of the directory
 * gets it as its home. `entries` are the new entry, and the one that it changes.
 */
export function defaultVolume(
  entries: readonly Readonly<Record<string, unknown>>[],
  featureLevel: number,
): true | { home: true } {
  const isTold = entries.some(({ args, env, cwd, transport }) =>
    new RegExp(`${volumeVariable}|"HOME":`).test(JSON.stringify([args, env, cwd, transport])),
  )
  return isTold || featureLevel < homeLevel ? true : { home: true }
}
