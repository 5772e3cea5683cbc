/** The text of an archive's `bin/quorate`. */
import path from 'node:path'
import { archivePaths } from '../../../src/cli/commands/install/layout.ts'

/** By `process.arch`: what `uname -m` prints, and the loader of the GNU C library. */
const architectures: Readonly<Record<string, { readonly machine: string; readonly loader: string }>> = {
  x64: { machine: 'x86_64', loader: '/lib64/ld-linux-x86-64.so.2' },
  arm64: { machine: 'aarch64', loader: '/lib/ld-linux-aarch64.so.1' },
}

/** Without its checks, the shell would say only "Exec format error" or "not found". */
export function launcherText(arch: string): string {
  const { machine, loader } = architectures[arch] ?? unsupported(arch)
  const advice = Object.entries(architectures).map(
    ([name, each]) => `  'Linux ${each.machine}') q_advice='download the archive for linux-${name}' ;;`,
  )
  return `#!/bin/sh
# Starts Quorate with the Node.js of this archive. The prefix q_ keeps the caller's variables unchanged.
fail() { printf 'error: %s\\n' "$1" >&2; exit 1; }

q_system=$(PATH=$PATH:/usr/bin:/bin; uname -sm)
if [ "$q_system" != 'Linux ${machine}' ]; then
  case $q_system in
${advice.join('\n')}
  *) q_advice='install the npm package instead' ;;
  esac
  fail "this archive is for Linux ${machine}, but this machine runs $q_system; $q_advice"
fi
[ -e ${loader} ] || fail 'this archive needs the GNU C library, which this machine lacks; install the npm package instead'

q_self=$(PATH=$PATH:/usr/bin:/bin; readlink -f -- "$0")
q_root=\${q_self%/*/*}
[ -x "$q_root/${archivePaths.node}" ] && [ -f "$q_root/${archivePaths.entry}" ] && [ -f "$q_root/${archivePaths.manifest}" ] ||
  fail "cannot run the files in $q_root; unpack the whole archive on a disk that allows programs, and link to its ${archivePaths.launcher} instead of copying it"
q_said=$(${loader} --list "$q_root/${archivePaths.node}" 2>&1 >/dev/null) ||
  fail "the Node.js of this archive cannot run here ($q_said); install the package with that library, or use a newer distribution"

# Servers find node and npx here, unless the machine has its own.
PATH=\${PATH:+$PATH:}$q_root/${path.dirname(archivePaths.node)}
export PATH
# The C library would keep freed memory for each thread. Servers do not inherit this.
export MALLOC_ARENA_MAX="\${MALLOC_ARENA_MAX:-1}"
exec "$q_root/${archivePaths.node}" "$q_root/${archivePaths.entry}" "$@"
`
}

function unsupported(arch: string): never {
  throw new Error(`there is no archive for ${arch}, only for ${Object.keys(architectures).join(' and ')}`)
}
