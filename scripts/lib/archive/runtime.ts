/** Copies the Node.js that runs this code, its npm and its libatomic into an archive. */
import { execFileSync } from 'node:child_process'
import {
  copyFileSync,
  cpSync,
  existsSync,
  mkdirSync,
  readFileSync,
  realpathSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs'
import path from 'node:path'
import { addLibraryPath } from './library-path.ts'

/** Every distribution with the GNU C library has these, except for libatomic, which the archive brings. */
const systemLibrary = /^(?:linux-vdso|ld-linux[\w-]*|lib(?:c|m|dl|rt|pthread|atomic|gcc_s|stdc\+\+))\.so\b/
const atomic = 'libatomic.so.1'
const npmFolder = 'lib/node_modules/npm'
const licenceFiles = ['LICENSE', 'share/doc/nodejs/LICENSE', 'share/licenses/nodejs/LICENSE']

/** Why an archive cannot hold this Node.js, or null. */
export function runtimeProblem(node: string = process.execPath): string | null {
  if (process.platform !== 'linux') return 'an archive can be built only on Linux'
  const others = [...librariesOf(node).keys()].filter((library) => !systemLibrary.test(library))
  if (others.length > 0) return `${node} needs libraries that other machines may lack: ${others.join(', ')}`
  if (!existsSync(besideNode(node, npmFolder))) return `${node} has no npm in ${besideNode(node, npmFolder)}`
  return licenceOf(node) === undefined ? `the licence of ${node} is not in ${besideNode(node, 'LICENSE')}` : null
}

/** The file that the system would load for each library, by its name. */
function librariesOf(program: string): Map<string, string | undefined> {
  const listed = execFileSync('ldd', [program], { encoding: 'utf8', env: { PATH: process.env['PATH'] } })
  const lines = listed.matchAll(/^\s*(\S+)(?: => (\/.*) \(0x)?/gm)
  return new Map(lines.map(([, name = '', file]) => [path.basename(name), file && path.resolve(file)]))
}

export function copyRuntime(target: string): void {
  const node = process.execPath
  const npm = besideNode(node, npmFolder)
  mkdirSync(path.join(target, 'bin'), { recursive: true })
  mkdirSync(path.join(target, 'lib'))
  copyProgram(node, target)
  copyFileSync(licenceOf(node) ?? '', path.join(target, 'LICENSE'))
  const isManual = (file: string): boolean => ['docs', 'man'].includes(path.relative(npm, file))
  cpSync(npm, path.join(target, npmFolder), {
    recursive: true,
    dereference: true,
    filter: (file) => !isManual(file) && !/\/(?:\.bin|__pycache__)$/.test(file),
  })
  for (const name of ['npm', 'npx']) symlinkSync(`../${npmFolder}/bin/${name}-cli.js`, path.join(target, 'bin', name))
  // By default npm reads its global settings beside Node.js, so an upgrade would lose a company's registry.
  writeFileSync(path.join(target, npmFolder, 'npmrc'), 'prefix=/usr/local\n')
}

function copyProgram(node: string, target: string): void {
  const copy = path.join(target, 'bin/node')
  const library = librariesOf(node).get(atomic)
  if (library === undefined) return copyFileSync(node, copy)
  const shipped = path.join(realpathSync(target), 'lib', atomic)
  copyFileSync(library, shipped)
  copyFileSync(keptLicence('libatomic'), `${shipped}.LICENSE`)
  const program = readFileSync(node)
  addLibraryPath(program)
  writeFileSync(copy, program, { mode: 0o755 })
  if (librariesOf(copy).get(atomic) !== shipped)
    throw new Error(`${node} cannot be made to load the archive's ${atomic}; use a build of Node.js from nodejs.org`)
}

const keptLicence = (name: string): string => path.join(import.meta.dirname, 'licences', `${name}.txt`)

function besideNode(node: string, file: string): string {
  return path.resolve(node, '../..', file)
}

/** Node.js is often installed without its licence, so the repository keeps that of the major version it requires. */
function licenceOf(node: string): string | undefined {
  const kept = keptLicence(`node-${Number.parseInt(process.versions.node)}`)
  return [...licenceFiles.map((file) => besideNode(node, file)), kept].find((file) => existsSync(file))
}

/**
 * Null while this Node.js gets security fixes. By its release schedule, version 26 gets them until the end
 * of April 2029, and each later version for one more year.
 */
export function supportWarning(version: string, now: number): string | null {
  if (now < Date.UTC(2003 + Number.parseInt(version), 4)) return null
  return `this archive will contain Node.js ${version}, which gets no more security fixes; for machines in use, build it with the current LTS release of Node.js`
}
