/** What `snapshot save`, `inspect` and `restore` say about a backup that lacks data. */
import type { SnapshotFacts } from '../../../features/cluster/backup/snapshot-file.ts'
import { say, type Terminal } from '../../printers/terminal.ts'

const namedMax = 10

export function warnIfIncomplete(terminal: Terminal, { missing, blobsMissing = 0 }: SnapshotFacts): void {
  if (missing !== undefined) {
    const more = missing.length > namedMax ? ` and ${missing.length - namedMax} more` : ''
    say(
      terminal,
      `warning: this backup is incomplete: it lacks data of ${missing.slice(0, namedMax).join(', ')}${more}; a restore brings back everything else; keep your earlier backups, which may have that data`,
    )
  } else if (blobsMissing > 0)
    say(
      terminal,
      `warning: this backup lacks ${blobsMissing} of the large arguments, results and files of calls and workflow runs; its volumes and packages are complete`,
    )
}
