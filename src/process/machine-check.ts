/**
 * What keeps this machine from running servers. `create` and `join` ask before they set up a node, and the node asks
 * again when a server or its install has failed, so that all give the same advice.
 */
import { mountOf, readMounts, type Mount } from '../std/os/mounts.ts'
import { probeSandbox } from './sandbox/support.ts'

/** A node with these problems still serves everything else, so they are no reason to refuse it. */
export function machineProblems(dataDir: string, searchPath: string | undefined): string[] {
  const { problem } = probeSandbox(searchPath)
  const noexec = noexecProblem(dataDir)
  return [
    ...(problem === null ? [] : [`this node cannot run commands as servers, because they need a sandbox: ${problem}`]),
    ...(noexec === null ? [] : [`servers from npx, uvx or an upload may not start on this node: ${noexec}`]),
  ]
}

/** Null unless the mount that holds `file` forbids programs. */
export function noexecProblem(file: string, mounts = readMounts()): string | null {
  const mount = mountOf(file, mounts)
  if (mount?.options.includes('noexec') !== true) return null
  return `${mount.point} is mounted with noexec, so no program can run from there; run "sudo mount -o remount,exec ${mount.point}", remove noexec from /etc/fstab, and restart the node`
}

/**
 * How Node.js, shells, uv and the loader of libraries report a file that may not be executed. A denied read, port or
 * login has other words around it, and another cause.
 */
function showsRefusedProgram(output: string): boolean {
  // npm prints the code and the system call on different lines.
  if (output.includes('EACCES') && /\bspawn(?:Sync)? /.test(output)) return true
  return /: Permission denied(?: \(os error 13\))?\s*$|failed to map segment/m.test(output)
}

/** Blames the mount of `folder` only if the process, which ran from there, has said that a program was refused. */
export function noexecBehind(output: readonly string[], folder: string | null, mounts?: Mount[]): string | null {
  return folder && showsRefusedProgram(output.join('\n')) ? noexecProblem(folder, mounts) : null
}
