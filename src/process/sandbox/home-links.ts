/**
 * Makes a named path below the node's home appear at the same place in the server's home, where programs look for it. A link does
 * that, so the path keeps its one mount with all its masks. The links are made inside the sandbox, because the server may have left
 * anything in its home.
 */
import { lstatSync } from 'node:fs'
import { homedir } from 'node:os'
import path from 'node:path'
import { homeLinksRecord as record, isWithin, type SandboxSettings } from '../../model/sandbox.ts'
import { shellWord } from '../../std/shell-word.ts'
import { mountAround, type Mount } from './mount-plan.ts'
import { realPath } from './real-path.ts'

export type HomeLinks = {
  readonly home: string
  readonly nodeHome: string
  /** Relative to both homes. None lies below another. */
  readonly paths: readonly string[]
}

/** Null if there is nothing to link or to remove. */
export function homeLinksOf(
  { read, write }: SandboxSettings,
  home: string,
  mounts: readonly Mount[],
): HomeLinks | null {
  const nodeHome = path.resolve(homedir())
  const real = realPath(home)
  if (real.kind !== 'directory' || home === nodeHome || mountAround(real.path, mounts)?.kind !== 'write') return null
  const below = [...read, ...write]
    .map((each) => each.replace(/^~(?=\/)/, () => nodeHome))
    .filter((each) => path.isAbsolute(each) && !each.includes('\n') && isWithin(path.resolve(each), nodeHome))
    .map((each) => path.relative(nodeHome, each))
    .filter((each) => each !== '' && nodeHome !== '/')
  const paths = [...new Set(below)].filter((each) => !below.some((other) => other !== each && isWithin(each, other)))
  if (paths.length === 0 && lstatSync(path.join(home, record), { throwIfNoEntry: false }) === undefined) return null
  return { home, nodeHome, paths }
}

/** Shell commands. Several processes may share the home, so a link that stays is never removed. The server's own files win. */
export function homeLinksScript({ home, nodeHome, paths }: HomeLinks): string {
  return `(
PATH=/usr/bin:/bin:/run/current-system/sw/bin outside=${shellWord(nodeHome)}
cd ${shellWord(home)} || exit
is_linked() { [ "$(readlink "./$1")" = "$outside/$1" ]; }
set -- ${paths.map(shellWord).join(' ')}
[ -f ${record} ] && while IFS= read -r old; do
  for name; do [ "$name" = "$old" ] && continue 2; done
  is_linked "$old" && rm -f "./$old"
done <${record}
rm -f ${record}
for name; do
  printf '%s\\n' "$name" >>${record}
  is_linked "$name" || { mkdir -p "$(dirname "./$name")" && ln -sT "$outside/$name" "./$name"; } 2>/dev/null || is_linked "$name" ||
    printf 'quorate: ~/%s is a file of the server, so the one that the entry names is only at %s\\n' "$name" "$outside/$name" >&2
done
) </dev/null >/dev/null`
}
