/** The `backup` section: snapshots that this node saves on a schedule. */
import path from 'node:path'
import { z } from 'zod'
import { optionalText, text, wholeNumber } from '../keys.ts'
import type { Source } from '../source.ts'

/** The one folder of a data directory that may hold backups. A restore leaves it in place. */
export const backupsFolder = 'backups'

export const backupSection = z.strictObject({
  dir: optionalText({
    about: 'folder in which this node saves backups; without it, the node saves none',
    expected: 'the path of a folder, for example /var/lib/quorate/backups',
    test: (value) => value !== '' && !value.includes('\0'),
  }),
  schedule: text({
    default: '0 3 * * *',
    about: 'when to save a backup, in UTC',
    expected: 'a cron pattern, for example "0 */6 * * *"',
    // The parser loads only on a node that saves backups, and checks the rest there.
    test: (value) => /^(?:@[a-z]+|\S+(?: +\S+){4,5})$/.test(value),
  }),
  keep: wholeNumber({ default: 3, unit: 'backups', min: 1, max: 1000, about: 'how many backups to keep' }),
})

export type BackupConfig = z.output<typeof backupSection>

export function checkBackup({ dir }: BackupConfig, dataDir: string, source: Source): void {
  if (dir === null) {
    const key = ['schedule', 'keep'].find((name) => source.places.has(`backup.${name}`))
    if (key !== undefined) source.warn(['backup', key], 'has no effect, and no backup is saved; set backup.dir')
    return
  }
  const entry = entryOf(dataDir, dir)
  if (entry !== null && entry !== backupsFolder)
    source.reject(
      ['backup', 'dir'],
      `${dir} would mix backups with the node's data; use ${path.join(dataDir, backupsFolder)}, or a folder outside node.dataDir`,
    )
}

/** The entry of `folder` that is or contains `file`. Empty for the folder itself, and null for a path outside it. */
export function entryOf(folder: string, file: string): string | null {
  const relative = path.relative(folder, file)
  const [entry = ''] = relative.split(path.sep)
  return entry === '..' || path.isAbsolute(relative) ? null : entry
}
