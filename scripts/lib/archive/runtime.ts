/** Copies the Node.js that runs this code, and its npm, into an archive. */
import { execFileSync } from 'node:child_process'
import { copyFileSync, cpSync, existsSync, mkdirSync, symlinkSync, writeFileSync } from 'node:fs'
import path from 'node:path'

/**
 * Every distribution with the GNU C library has these. Its smallest installation may lack only libatomic, which Node.js 26
 * needs; the launcher then names the package.
 */
const systemLibrary = /^(?:linux-vdso|ld-linux[\w-]*|lib(?:c|m|dl|rt|pthread|atomic|gcc_s|stdc\+\+))\.so\b/
const npmFolder = 'lib/node_modules/npm'
const licenceFiles = ['LICENSE', 'share/doc/nodejs/LICENSE', 'share/licenses/nodejs/LICENSE']

/** Why an archive cannot hold this Node.js, or null. */
export function runtimeProblem(node: string = process.execPath): string | null {
  if (process.platform !== 'linux') return 'an archive can be built only on Linux'
  const listed = execFileSync('ldd', [node], { encoding: 'utf8', env: { PATH: process.env['PATH'] } })
  const others = Array.from(listed.matchAll(/^\s*(\S+)/gm), ([, file = '']) => path.basename(file)).filter(
    (library) => !systemLibrary.test(library),
  )
  if (others.length > 0) return `${node} needs libraries that other machines may lack: ${others.join(', ')}`
  if (!existsSync(besideNode(node, npmFolder))) return `${node} has no npm in ${besideNode(node, npmFolder)}`
  return licenceOf(node) === undefined ? `the licence of ${node} is not in ${besideNode(node, 'LICENSE')}` : null
}

export function copyRuntime(target: string): void {
  const node = process.execPath
  const npm = besideNode(node, npmFolder)
  mkdirSync(path.join(target, 'bin'), { recursive: true })
  copyFileSync(node, path.join(target, 'bin/node'))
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

function besideNode(node: string, file: string): string {
  return path.resolve(node, '../..', file)
}

function licenceOf(node: string): string | undefined {
  return licenceFiles.map((file) => besideNode(node, file)).find((file) => existsSync(file))
}

/**
 * Null while this Node.js gets security fixes. By its release schedule, version 20 gets them until the end of April 2026,
 * and each later even version for one more year. An odd version up to 25 gets them until June of the year after it came out.
 */
export function supportWarning(version: string, now: number): string | null {
  const major = Number.parseInt(version)
  const isShortLived = major % 2 === 1 && major <= 25
  const endsAt = isShortLived ? Date.UTC(2024 + (major - 21) / 2, 5) : Date.UTC(2026 + Math.ceil((major - 20) / 2), 4)
  if (now < endsAt) return null
  return `this archive will contain Node.js ${version}, which gets no more security fixes; for machines in use, build it with the current LTS release of Node.js`
}
