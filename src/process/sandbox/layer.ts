/**
 * Lets processes share a directory and still write to it: an overlay keeps each one's changes in a layer of its own.
 */
import { mkdirSync, mkdtempSync } from 'node:fs'
import { isWithin } from '../../model/server/sandbox.ts'
import { assert } from '../../std/assert.ts'
import { removeNoFollow } from '../../std/os/no-follow.ts'
import type { Mount } from './mount-plan.ts'
import { runBriefly, type Bubblewrap } from './support.ts'

/** Nothing in `shared` stays writable. Close the result when the process has ended. */
export function withLayer(mounts: readonly Mount[], shared: string, layer: string): { mounts: Mount[]; close(): void } {
  assert(
    mounts.some(({ kind, path }) => kind === 'write' && path === shared),
    'a package is mounted by itself',
  )
  // A process may still run while its successor starts, and each overlay needs a work directory to itself.
  const work = mkdtempSync(`${layer}/work-`)
  return {
    mounts: mounts.map((mount) => {
      if (mount.kind !== 'write' || !isWithin(mount.path, shared)) return mount
      return mount.path === shared
        ? { ...mount, overlay: { upper: `${layer}/code`, work } }
        : { ...mount, kind: 'read' }
    }),
    close: () => void removeNoFollow(Buffer.from(work)).catch(() => undefined),
  }
}

/**
 * Needs bubblewrap 0.11, Linux 5.11, and a file system at `scratch` that can hold a layer. The caller removes
 * `scratch`.
 */
export function supportsLayers({ file, isolation }: Bubblewrap, scratch: string): boolean {
  const [lower, upper, work] = ['lower', 'upper', 'work'].map((name) => `${scratch}/${name}`) as [
    string,
    string,
    string,
  ]
  for (const directory of [`${lower}/directory`, upper, work]) mkdirSync(directory, { recursive: true })
  const overlay = ['--overlay-src', lower, '--overlay', upper, work, lower]
  // Replacing a directory needs extended attributes, which some file systems lack.
  const script = 'cd "$0" && rmdir directory && mkdir directory'
  return (
    runBriefly(file, [...isolation, '--ro-bind', '/', '/', ...overlay, '/bin/sh', '-c', script, lower]).failure === null
  )
}
