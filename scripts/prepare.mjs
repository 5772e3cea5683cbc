/** Builds the package for `npm ci`, `npm pack` and installs from git. Plain JavaScript, because the build tools may be missing. */
import { execFileSync } from 'node:child_process'
import { existsSync, readFileSync } from 'node:fs'

// npm only warns about `engines`, and an older Node.js would fail somewhere in the build.
const needed = JSON.parse(readFileSync('package.json', 'utf8')).engines.node.replace('>=', '')
if (process.versions.node.localeCompare(needed, 'en', { numeric: true }) < 0) {
  console.error(`error: Quorate needs Node.js ${needed} or later, but ${process.execPath} is ${process.versions.node}`)
  process.exit(1)
}

// Output goes to stderr, since `npm pack` prints the tarball's name on stdout.
const node = (...args) => execFileSync(process.execPath, args, { stdio: ['ignore', 2, 2] })

const { npm_command: command, npm_execpath: npm } = process.env

// `npx quorate` in a clone also runs this script, and must not replace the files of a running cluster.
if (command === 'exec' && existsSync('dist')) process.exit(0)

if (!existsSync('node_modules/esbuild')) {
  // `npm ci --omit=dev` after a build keeps that build.
  if (existsSync('dist') && command !== 'pack' && command !== 'publish') process.exit(0)
  node(npm, 'ci', '--prefix=.', '--include=dev', '--ignore-scripts', '--no-audit', '--no-global', '--no-dry-run')
}
node('scripts/build.ts')
node('scripts/build-declarations.ts')
