/**
 * Makes a named path below the node's home appear at the same place in the server's home, where programs look for it. A
 * link does that, so the path keeps its one mount with all its masks. The links are made inside the sandbox, because
 * the server may have left anything in its home.
 *
 * Programs keep logs and caches beside their settings. So a settings directory such as `~/.aws` that is only to be read
 * becomes a directory of the server with a link for each entry. A directory that `args` or `env` name holds data, and
 * stays read-only as a whole.
 */
import { lstatSync, readdirSync } from 'node:fs'
import { homedir } from 'node:os'
import path from 'node:path'
import { mentionedPaths, type Mentioning } from '../../model/server/mentions.ts'
import { homeLinksRecord as record, isWithin, type SandboxSettings } from '../../model/server/sandbox.ts'
import { volumeVariable } from '../../model/server/volume.ts'
import { shellWord } from '../../std/text/shell-word.ts'
import { cacheName } from '../child/cache-link.ts'
import { mountAround, type Mount } from './mount-plan.ts'
import { realPath } from './real-path.ts'

export type HomeLinks = {
  readonly home: string
  readonly nodeHome: string
  /** Relative to both homes. None lies below another. */
  readonly paths: readonly string[]
  /** False if the entry has set `HOME` to a folder other than its volume. Nothing there may be moved. */
  readonly isDefault: boolean
}

/** Null if there is nothing to link or to remove. */
export function homeLinksOf(
  { read, write }: SandboxSettings,
  home: string,
  mounts: readonly Mount[],
  entry: Mentioning,
): HomeLinks | null {
  const nodeHome = path.resolve(homedir())
  const real = realPath(home)
  if (real.kind !== 'directory' || home === nodeHome || mountAround(real.path, mounts)?.kind !== 'write') return null
  const below = [...read, ...write]
    .map((each) => each.replace(/^~(?=\/)/, () => nodeHome))
    .filter((each) => path.isAbsolute(each) && !each.includes('\n') && isWithin(path.resolve(each), nodeHome))
    .map((each) => path.relative(nodeHome, each))
    .filter((each) => each !== '' && nodeHome !== '/')
  const mentioned = below.length === 0 ? [] : mentionedPaths(entry).map((each) => realPath(each.path).path)
  const linksFor = (name: string): string[] => {
    const outside = realPath(path.join(nodeHome, name))
    const isSettings = name.startsWith('.') && !mentioned.some((each) => isWithin(each, outside.path))
    const isReadOnly = outside.kind === 'directory' && mountAround(outside.path, mounts)?.kind === 'read'
    return (isSettings && isReadOnly ? entriesOf(outside.path) : null)?.map((each) => `${name}/${each}`) ?? [name]
  }
  const paths = [...new Set(below)]
    .filter((each) => !below.some((other) => other !== each && isWithin(each, other)))
    .flatMap(linksFor)
  if (paths.length === 0 && lstatSync(path.join(home, record), { throwIfNoEntry: false }) === undefined) return null
  const isDefault = [undefined, entry.env[volumeVariable]].includes(entry.env['HOME'])
  return { home, nodeHome, paths, isDefault }
}

const entriesMax = 64

/** Null if the directory is empty, too large or unreadable. */
function entriesOf(directory: string): string[] | null {
  try {
    const names = readdirSync(directory).filter((each) => !each.includes('\n'))
    return names.length > 0 && names.length <= entriesMax ? names : null
  } catch {
    return null
  }
}

/**
 * Shell commands. Several processes may share the home, so a link that stays is never removed. The server's own files
 * win. But when the entry first names a directory, one that the server has made in its place is moved aside, or allowing
 * the node's would change nothing. It returns when the entry no longer names that directory, as after a rollback.
 * A volume may bring the links of a node with another home, which are replaced. So is its link to the node's copy
 * of its cache (cache-link.ts).
 */
export function homeLinksScript({ home, nodeHome, paths, isDefault }: HomeLinks): string {
  return `(
PATH=/usr/bin:/bin:/run/current-system/sw/bin outside=${shellWord(nodeHome)}
cd ${shellWord(home)} || exit
is_linked() { [ "$(readlink "./$1")" = "$outside/$1" ]; }
set -- ${paths.map(shellWord).join(' ')}
[ -f ${record} ] && while IFS= read -r old; do
  is_named=false
  for name; do [ "$name" = "$old" ] && is_named=true; done
  $is_named && is_linked "$old" && continue
  case "$(readlink "./$old")" in /*/"$old") rm -f "./$old" ;; esac
  ${isDefault} && ! $is_named && [ -d "./$old.own" ] && [ ! -e "./$old" ] && mv -T "./$old.own" "./$old"
done <${record}
for name; do
  grep -qsxF -e "$name" ${record} && continue
  [ "$name" = ${cacheName} ] && case "$(readlink "./$name")" in /*/sandboxes/*/"$name") rm -f "./$name" ;; esac
  ${isDefault} && [ -d "./$name" ] && [ ! -L "./$name" ] && ! rmdir "./$name" 2>/dev/null && mv -T "./$name" "./$name.own" &&
    printf 'quorate: ~/%s is now the directory that the entry names, and that of the server is at ~/%s.own\\n' "$name" "$name" >&2
done
rm -f ${record}
for name; do
  printf '%s\\n' "$name" >>${record}
  is_linked "$name" || { mkdir -p "$(dirname "./$name")" && ln -sT "$outside/$name" "./$name"; } 2>/dev/null || is_linked "$name" ||
    printf 'quorate: ~/%s is a file of the server, so the one that the entry names is only at %s\\n' "$name" "$outside/$name" >&2
done
) </dev/null >/dev/null`
}
