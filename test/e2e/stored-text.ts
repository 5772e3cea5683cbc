import { readdirSync, readFileSync } from 'node:fs'
import path from 'node:path'

const maxScans = 100

/**
 * Returns the contents of every file under `folder`, except in subfolders named `except`. A running node renames and
 * deletes files. Their data may have moved to a file that was not listed, so a missing file restarts the scan.
 */
export function storedText(folder: string, except?: string): string {
  for (let scan = 1; ; scan += 1) {
    try {
      return readdirSync(folder, { recursive: true, withFileTypes: true })
        .filter((entry) => entry.isFile() && path.basename(entry.parentPath) !== except)
        .map((entry) => readFileSync(path.join(entry.parentPath, entry.name), 'latin1'))
        .join('\n')
    } catch (error) {
      if (error.code !== 'ENOENT' || scan === maxScans) throw error
    }
  }
}
