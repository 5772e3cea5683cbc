import type { Clock } from '../../../std/clock.ts'
import type { Files } from '../../../std/os/files.ts'
import { pause } from '../../../std/pause.ts'

/**
 * Calls `changed` once the file has changed and then stayed the same for one interval, so that a file is not read while
 * it is being written. Polling follows renames and swapped symlinks, as in a Kubernetes ConfigMap, and works on any
 * mount.
 */
export async function watchFile(
  file: string,
  changed: () => void,
  { files, clock, signal }: { readonly files: Files; readonly clock: Clock; readonly signal: AbortSignal },
): Promise<void> {
  // The first check counts as a change, because the file may have been edited while the node was starting.
  let reported: string | null = null
  let previous: string | null = null
  while (!signal.aborted) {
    const current = await versionOf(files, file)
    if (!signal.aborted && current !== null && current === previous && current !== reported) {
      reported = current
      changed()
    }
    previous = current
    await pause(intervalMs, { clock, signal })
  }
}

const intervalMs = 500

/** Null while the file is missing or empty. */
async function versionOf(files: Files, file: string): Promise<string | null> {
  const found = await files.stat(file).catch(() => null)
  return found === null || found.size === 0 ? null : `${found.ino} ${found.size} ${found.mtimeMs} ${found.ctimeMs}`
}
