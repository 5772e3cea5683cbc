/**
 * Remembers, across restarts, that a node has begun on an empty or a restored data directory, until `lost-files.ts` has
 * compared its file with what the cluster knows of its earlier one. Only then does a setting that the file lacks count
 * as deleted.
 */
import path from 'node:path'
import { newDiskFileName } from '../../model/cluster/settings.ts'
import { syncFolder, withFile, type Files } from '../../std/os/files.ts'

export type NewDisk = {
  /** Null on a disk that the node has used before, and after `forget`. */
  readonly kind: 'empty' | 'restored' | null
  forget(): Promise<void>
}

export async function openNewDisk(files: Files, dataDir: string, hadState: boolean): Promise<NewDisk> {
  const file = path.join(dataDir, newDiskFileName)
  let kind: NewDisk['kind'] = null
  if (files.existsSync(file)) kind = (await files.readFile(file)).toString() === 'restored' ? 'restored' : 'empty'
  else if (!hadState) {
    kind = 'empty'
    // An empty file means the same, so only its name must be durable.
    await withFile(files.open(file, 'w', 0o600), async () => undefined)
    await syncFolder(files, dataDir)
  }
  return {
    get kind() {
      return kind
    },
    async forget() {
      await files.rm(file, { force: true })
      await syncFolder(files, dataDir)
      kind = null
    },
  }
}
