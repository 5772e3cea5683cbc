/**
 * A published server that is uploaded with its dependencies runs from the upload's `node_modules`, and may keep its
 * data beside its script there. This file finds that package, called a module. It is then treated as a directory of the
 * server's own code (own-files.ts), not as a dependency.
 */
import fs from 'node:fs'
import path from 'node:path'
import { packageReference } from '../../../model/server/package.ts'
import { realPath } from '../../../process/sandbox/real-path.ts'
import { ownPathsMax } from './core/layout.ts'
import type { TreeEntry } from './core/tree.ts'
import { ownFilesOf, type OwnFiles } from './own-files.ts'
import { entriesOf, isReal } from './safe-paths.ts'

export type Command = { readonly command: string; readonly args: readonly string[]; readonly cwd: string | null }

/** Where npm or pnpm has put a package. From both places, Node.js finds its dependencies beside it. */
const modulePattern = /^node_modules\/(?:\.pnpm\/[^/]+\/node_modules\/)?((?:@[^/]+\/)?[^/.@][^/]*)/

/**
 * The name of the package that holds the command's script. Undefined if the script is one of the upload's own files.
 * `root` is the directory that has the upload's `node_modules`.
 */
export function scriptModuleOf(root: string, { command, args, cwd }: Command, own: OwnFiles): string | undefined {
  const inUpload = (word: string): string =>
    word.startsWith(packageReference)
      ? path.posix.join('.', word.slice(packageReference.length))
      : path.posix.join(cwd?.replace(packageReference, '.') ?? '.', word)
  const words = args.filter((arg) => !arg.startsWith('-'))
  const program = path.basename(command) === 'npx' ? (words.shift() ?? '') : command
  const scripts = words.map(inUpload)
  const isOwnScript = (file: string): boolean => /\.[cm]?[jt]sx?$/.test(file) && own.paths.includes(file)
  if (scripts.some(isOwnScript)) return undefined
  const programs = [inUpload(program), `node_modules/.bin/${program}`, `node_modules/${program}`]
  for (const file of [...scripts, ...programs.slice(0, program === command ? 2 : 3)]) {
    const name = locate(root, file)?.name
    if (name !== undefined) return name
  }
  return undefined
}

/**
 * Lists a package as it was unpacked. Null if the upload lacks it. The size leaves out what a process has written since
 * the wall time `madeAt`.
 */
export function moduleFilesOf(root: string, name: string, madeAt: number): OwnFiles | null {
  const { directory } = locate(root, `node_modules/${name}`) ?? {}
  if (directory === undefined) return null
  const entries = new Map<string, TreeEntry>()
  const pending = [directory]
  for (let at = pending.pop(); at !== undefined && entries.size <= ownPathsMax; at = pending.pop())
    for (const entry of entriesOf(path.join(root, at))) {
      const file = `${at}/${entry.name}`
      const { size, mode, mtimeMs } = fs.lstatSync(path.join(root, file))
      if (entry.isSymbolicLink()) entries.set(file, { kind: 'link', target: fs.readlinkSync(path.join(root, file)) })
      else if (entry.isFile() && mtimeMs <= madeAt) entries.set(file, { kind: 'file', mode, bytes: size })
      else if (entry.isDirectory() && file !== `${directory}/node_modules`) {
        entries.set(file, { kind: 'directory', mode })
        pending.push(file)
      }
    }
  return { ...ownFilesOf({ entries }, directory), module: name }
}

/** The package to which a path leads, through links such as those in `node_modules/.bin`. */
export function locate(root: string, file: string): { readonly name: string; readonly directory: string } | null {
  if (!file.startsWith('node_modules/') || !isReal(root)) return null
  const { path: real, kind } = realPath(path.join(root, file))
  const [directory, name] = (kind !== 'missing' && modulePattern.exec(path.relative(root, real))) || []
  return directory !== undefined && name !== undefined && isReal(path.join(root, directory))
    ? { name, directory }
    : null
}
