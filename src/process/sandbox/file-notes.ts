/**
 * Advice about files that an entry names, and that the server will not find or cannot save. Many servers fail only in a
 * call.
 */
import path from 'node:path'
import { mentionedPaths, type Mentioning } from '../../model/server/mentions.ts'
import type { Refusal } from '../../model/server/refusal.ts'
import { isWithin, singleFileWarning, type SandboxSettings } from '../../model/server/sandbox.ts'
import { isWithinAny, mountAround, type Mount } from './mount-plan.ts'
import { realPath } from './real-path.ts'

export type FileNote = { readonly text: string; readonly refusal?: Refusal }

const pathsCheckedMax = 64
/** The sandbox has its own. */
const ownPaths = /^\/(?:tmp$|(?:dev|proc)(?:\/|$))/

/** Says nothing about `privatePaths`, because a server must not learn what exists in them. */
export function fileNotes(
  entry: Mentioning,
  settings: SandboxSettings,
  mounts: readonly Mount[],
  { privatePaths, hasOwnHome }: { readonly privatePaths: readonly string[]; readonly hasOwnHome: boolean },
): FileNote[] {
  const concealed = [...privatePaths, ...settings.denyRead].map((each) => realPath(each).path)
  const hidden = mentionedPaths(entry)
    // With a home of its choice, such as a volume, the entry means that one.
    .filter((each) => !each.path.startsWith('~') || !hasOwnHome)
    .slice(0, pathsCheckedMax)
    .flatMap(({ path: written, source }): FileNote[] => {
      const { path: real, kind } = realPath(written)
      const cover = mountAround(real, mounts)?.kind
      if ((cover !== undefined && cover !== 'hide-directory') || isWithinAny(real, concealed)) return []
      const directory = path.dirname(real)
      if (ownPaths.test(real) || real === '/') return []
      if (kind !== 'missing') {
        const text = `the sandbox hides ${written}, which ${source} names; add it to sandbox.read or sandbox.write`
        // An entry that shows a part of the directory means to hide the rest.
        const isNeeded = ![...settings.read, ...settings.write].some((each) => isWithin(realPath(each).path, real))
        return [{ text, refusal: { kind: 'read', target: written, source, isAllowable: true, isNeeded } }]
      }
      // The server probably means to create it. It can in its own home, which lasts.
      if (written.startsWith('~')) return []
      if (directory === '/' || ownPaths.test(directory) || realPath(directory).kind !== 'directory') return []
      const text = `the sandbox hides ${directory}, where ${source} names a file; add it to sandbox.write, or use a volume`
      // In the sandbox's own /tmp that succeeds, and the file is lost with the process.
      const isNeeded = isWithin(directory, '/tmp')
      return [{ text, refusal: { kind: 'write', target: directory, source, isAllowable: true, isNeeded } }]
    })
  const single = mounts
    .filter((mount) => mount.kind === 'write' && realPath(mount.path).kind === 'file')
    .map((mount) => ({ text: singleFileWarning(mount.path) }))
  return [...hidden, ...single]
}
