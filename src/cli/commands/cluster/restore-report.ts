/** What `quorate snapshot restore` prints about the restored node, and about the other voters that must restore too. */
import type { Restored, RestoreOptions } from '../../../features/cluster/backup/restore.ts'
import type { NodeId } from '../../../model/ids.ts'
import { printJson, printPairs } from '../../printers/printers.ts'
import { say, shellWord, type Terminal } from '../../printers/terminal.ts'
import { warnIfIncomplete } from './incomplete-snapshot.ts'
import { selfWithSameFiles } from '../../machine-login.ts'

export function reportRestored(
  terminal: Terminal,
  { backup: { path: file }, dataDir }: RestoreOptions,
  { founded, facts }: Restored,
  { json }: { readonly json?: boolean },
): void {
  const { cluster, keys, idempotencyKeys, index, missing } = facts
  const { nodeId } = founded
  const aside = founded.aside ?? undefined
  if (json === true)
    printJson(terminal, {
      ...founded,
      aside,
      dataDir,
      restoredFrom: { file, cluster, index },
      keys,
      idempotencyKeys,
      missing,
    })
  else
    printPairs(terminal, [
      ['node', nodeId],
      ['cluster', founded.clusterId],
      ['voters', founded.voters.join(' ')],
      ['keys', String(keys)],
      ['idempotencyKeys', String(idempotencyKeys)],
      ['revisionsAbove', String(founded.index)],
    ])
  say(terminal, `${dataDir} is node ${nodeId} of a new cluster, restored from ${cluster} at index ${index}`)
  warnIfIncomplete(terminal, facts)
  say(
    terminal,
    'whoever was removed after the backup is admitted again, and keys and grants that were revoked or rotated since work again: before clients connect, repeat each "person remove", "key revoke", "key rotate" and "grant revoke"',
  )
  if (facts.workflows)
    say(
      terminal,
      `webhooks, schedules and unfinished runs are restored paused; after the start, continue them with "workflow resume" and "run resume"`,
    )
}

/** `placeOf` gives the options that say where another voter restores. */
export function sayOfVoters(
  terminal: Terminal,
  { backup: { path: file }, clusterId: givenId, discardSecrets }: RestoreOptions,
  { founded: { nodeId, clusterId, voters } }: Restored,
  placeOf: (id: NodeId) => string,
): void {
  const others = voters.filter((id) => id !== nodeId)
  if (others.length > 0 && givenId === null) {
    say(terminal, 'next, run once on each other voter, with the same file:')
    const same = `--voters ${voters.join(',')} --cluster-id ${clusterId}${discardSecrets ? ' --discard-secrets' : ''}`
    for (const id of others)
      say(terminal, `  ${selfWithSameFiles(terminal)} snapshot restore ${shellWord(file)} ${placeOf(id)} ${same}`)
  }
  if (others.length > 0) {
    say(
      terminal,
      'do not restore a voter again after the cluster has started: it would lose acknowledged writes; rejoin it with an empty data directory instead (quorate node replace ID)',
    )
  }
  say(terminal, `then: ${terminal.self} start --config FILE${others.length > 0 ? ' on all of them' : ''}`)
}
