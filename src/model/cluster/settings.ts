/** The sections of a node's file that the cluster can also store, and the names of their parts. */
export const settingSections = [
  'auth.roles',
  'auth.jwt',
  'auth.login',
  'policies',
  'alerts',
  'llm',
  'audit.arguments',
] as const
export type SettingSection = (typeof settingSections)[number]

/** Stands for a secret that is stored already, and keeps it. */
export const keptSecret = '[stored]'

/**
 * The name of a node's lost file, such as `n1 (lost)`. Here `file` is a node id, with or without that suffix.
 *
 * A lost file holds the `auth` and `policies` settings, except API keys, that a node's file had before the node was
 * replaced, lost its disk or was restored from a backup. They stay in force, and are replicated under this name beside
 * the members' files.
 */
export const lostFileOf = (file: string): string => `${nodeOfFile(file)} (lost)`
export const isLostFile = (file: string): boolean => file.includes(' ')
export const nodeOfFile = (file: string): string => file.split(' ')[0] ?? file

/**
 * The names of the members' files, and of every lost file that the cluster has or may be about to get. `declared` names
 * the files that it has now.
 */
export function withLostFiles(members: readonly string[], declared: readonly string[]): string[] {
  return [...new Set([...members, ...[...members, ...declared].map(lostFileOf)])]
}

/** Whether the declaration under this name stays while the cluster has these members. */
export function belongsToCluster(file: string, members: readonly string[]): boolean {
  return isLostFile(file) || members.includes(file)
}

/** Marks a data directory as new. The file is empty, or holds the word `restored` after a restore from a backup. */
export const newDiskFileName = 'new-disk'
