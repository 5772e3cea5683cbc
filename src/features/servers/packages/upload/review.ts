/**
 * Finds what would keep an uploaded server from working, or expose a secret. The findings are warnings, because each is
 * a guess.
 */
import { readFile } from 'node:fs/promises'
import path from 'node:path'
import { isEnvFile } from '../../../../model/server/upload.ts'
import { readRange, realFiles } from '../../../../std/os/files.ts'
import { isObject } from '../../../../std/is-object.ts'
import { quotedPath } from '../../volumes/core/image.ts'
import type { PackageTree } from '../core/tree.ts'
import { gapsIn } from './incomplete-checkout.ts'
import { runtimeWarnings } from './runtimes.ts'

export type Machine = { readonly platform: string; readonly arch: string; readonly abi: string }

/** With `installs`, the cluster replaces the upload's `node_modules`. */
type Circumstances = { readonly machine?: Machine; readonly installs?: boolean | undefined }

const thisMachine: Machine = { platform: process.platform, arch: process.arch, abi: process.versions.modules }
const namedMax = 5

export async function reviewUpload(
  directory: string,
  tree: PackageTree,
  programs: readonly string[],
  { machine = thisMachine, installs = false }: Circumstances = {},
): Promise<string[]> {
  const isUsed = (name: string): boolean => !installs || !/(?:^|\/)node_modules\//.test(name)
  const files = [...tree.entries].filter(([name, { kind }]) => kind === 'file' && isUsed(name)).map(([name]) => name)
  const found = programs
    .map((program) => tree.resolve(program) ?? '')
    .filter((name) => files.includes(name) && !name.endsWith('.dll'))
  const foreign = await foreignBinaries(directory, [...files.filter(isNativeModule), ...found], machine)
  return [
    listed(
      programs.filter((program) => isUsed(program) && !tree.entries.has(tree.resolve(program) ?? '')).map(quotedPath),
      (names) =>
        `the command names ${names}, which the upload lacks; its top has ${namesOf([...tree.entries.keys()].filter((name) => !name.includes('/')).map(quotedPath))}`,
    ),
    listed(
      gapsIn(directory, tree).map(({ name }) => quotedPath(name)),
      (names) =>
        `the upload lacks the content of ${names}, which Git keeps in a submodule or in LFS; if the server needs it, upload a complete clone`,
    ),
    listed(
      files.filter(isEnvFile).map(quotedPath),
      (names) =>
        `the upload includes ${names}, which every node and every backup stores unencrypted; leave it out, and give secrets to the server as variables or credentials`,
    ),
    listed(
      installs ? [] : await missingDependencies(directory, tree),
      (names) =>
        `package.json depends on ${names}, which node_modules lacks; unless the code is bundled, use --install, or run "npm install" first`,
    ),
    listed(
      foreign,
      (names) =>
        `this node is ${machine.platform}-${machine.arch} with Node.js ABI ${machine.abi}, and cannot load ${names}; install or build on a machine like the nodes, and upload again`,
    ),
    await runtimeWarnings(
      await jsonIn(directory, tree, 'manifest.json'),
      await jsonIn(directory, tree, 'package.json'),
    ),
  ].flat()
}

const listed = (names: readonly string[], text: (names: string) => string): string[] =>
  names.length === 0 ? [] : [text(namesOf(names))]

export const namesOf = (names: readonly string[]): string =>
  names.slice(0, namedMax).join(', ') + (names.length > namedMax ? ` and ${names.length - namedMax} more` : '')

/** Tells the sender which `.env` files an upload does not have. */
export function envFilesLeftOut(names: readonly string[], option = '--include'): string[] {
  return listed(
    names.map(quotedPath),
    (list) =>
      `left out ${list}, because such files often hold secrets, and uploads are not encrypted; give the server its variables in its entry, or name a file without secrets in ${option}`,
  )
}

/** fsevents is optional, and is loaded only on macOS. */
const isNativeModule = (name: string): boolean =>
  /\.node$|\.(?:cpython-[\w-]+|abi3)\.so$|\.pyd$/.test(name) && !name.endsWith('/fsevents.node')

async function jsonIn(directory: string, tree: PackageTree, file: string): Promise<unknown> {
  const entry = tree.entries.get(file)
  if (entry?.kind !== 'file' || entry.bytes > 2 ** 20) return null
  return readFile(path.join(directory, file), 'utf8')
    .then(JSON.parse)
    .catch(() => null)
}

async function missingDependencies(directory: string, tree: PackageTree): Promise<string[]> {
  if (tree.entries.has('.pnp.cjs')) return []
  const manifest = await jsonIn(directory, tree, 'package.json')
  const names = isObject(manifest) && isObject(manifest['dependencies']) ? Object.keys(manifest['dependencies']) : []
  return names.filter((name) => !tree.entries.has(tree.resolve(`node_modules/${name}`) ?? '')).map(quotedPath)
}

/** A package may bring a binary for each platform, or have a sibling package for each. One that fits is enough. */
async function foreignBinaries(directory: string, names: readonly string[], machine: Machine): Promise<string[]> {
  const families = new Map<string, string | null>()
  for (const name of names) {
    const owner = /.*node_modules\/((?:@[^/]+\/)?[^/]+)\//.exec(name)?.[1] ?? name
    const family = owner.replace(/[-_./](?:darwin|linux|linuxmusl|win32|freebsd|android)\b.*/, '')
    if (families.get(family) === null) continue
    const target = await foreignTarget(path.join(directory, name), machine)
    families.set(family, target && `${quotedPath(owner)} (built for ${target})`)
  }
  return [...families.values()].filter((text) => text !== null)
}

const symbolsBytes = 2 ** 20

/** What a binary was built for, if that is not the machine. Null for any other file. */
async function foreignTarget(file: string, machine: Machine): Promise<string | null> {
  const head = Buffer.from(await readRange(realFiles, file, 0, symbolsBytes).catch(() => new Uint8Array()))
  const target = head.length < 64 ? null : targetOf(head)
  if (target === null) return null
  const [platform, arch = machine.arch] = target
  if (platform !== machine.platform || arch !== machine.arch) return target.join('-')
  // Only a module that does not use Node-API has this symbol.
  const abi = /node_register_module_v(\d+)/.exec(head.toString('latin1'))?.[1] ?? machine.abi
  return abi === machine.abi ? null : `Node.js ABI ${abi}`
}

const elfMachines: Readonly<Record<number, string>> = { 3: 'ia32', 40: 'arm', 62: 'x64', 183: 'arm64' }
const machMachines: Readonly<Record<number, string>> = { 0x1000007: 'x64', 0x100000c: 'arm64' }

function targetOf(head: Buffer): [platform: string, ...arch: string[]] | null {
  const on = (platform: string, arch?: string): [string, ...string[]] => (arch ? [platform, arch] : [platform])
  const magic = head.readUInt32BE(0)
  if (magic === 0x7f454c46) return on('linux', elfMachines[head.readUInt16LE(18)])
  if (magic === 0xcffaedfe) return on('darwin', machMachines[head.readUInt32LE(4)])
  if (magic === 0xcafebabe) return on('darwin')
  return head.toString('latin1', 0, 2) === 'MZ' ? on('win32') : null
}
