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
