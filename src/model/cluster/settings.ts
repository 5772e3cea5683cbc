/** The sections of a node's file that the cluster can also store, and the names of their parts. */
export const settingSections = ['auth.roles', 'auth.jwt', 'auth.login', 'policies', 'alerts', 'llm'] as const
export type SettingSection = (typeof settingSections)[number]

/** Stands for a secret that is stored already, and keeps it. */
export const keptSecret = '[stored]'

/** What a lost file has declared is replicated beside the members' files, under the id of its node with a suffix. */
export const lostFileOf = (file: string): string => `${nodeOfFile(file)} (lost)`
export const isLostFile = (file: string): boolean => file.includes(' ')
export const nodeOfFile = (file: string): string => file.split(' ')[0] ?? file

/**
 * The members, and every lost file that the cluster has or may be about to get. `declared` are the files that it has.
 */
export function withLostFiles(members: readonly string[], declared: readonly string[]): string[] {
  return [...new Set([...members, ...[...members, ...declared].map(lostFileOf)])]
}

/** Whether the declaration under this name stays while the cluster has these members. */
export function belongsToCluster(file: string, members: readonly string[]): boolean {
  return isLostFile(file) || members.includes(file)
}

/** A file in the data directory. It is empty, or holds the word `restored`. */
export const newDiskFileName = 'new-disk'
