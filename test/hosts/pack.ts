/** Packs this checkout, the last release and 0.10.0, and fills the mirror with their dependencies and two Git repositories. */
import { execFileSync } from 'node:child_process'
import { cpSync, existsSync, mkdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import { repositoryRoot } from '../../scripts/lib/node-process.ts'
import { releasedBuild, releases } from '../../scripts/lib/released-build.ts'
import { cache, mirrorUrl, shared, work, type Build } from './places.ts'

const mirror = path.join(work, 'mirror')

function run(cwd: string, program: string, ...args: string[]): string {
  return execFileSync(program, args, { cwd, encoding: 'utf8' }).trim()
}

function write(file: string, text: string): void {
  mkdirSync(path.dirname(file), { recursive: true })
  writeFileSync(file, text)
}

/** Packs a copy with an empty `prepare` script, because the real one would replace the checkout's build. */
function pack(build: Build | '0.10.0', checkout: string): void {
  const [copy, target] = [path.join(work, `pack-${build}`), path.join(shared, build)]
  const skipped = ['.git', 'node_modules', 'src', 'test', 'data']
  cpSync(checkout, copy, { recursive: true, filter: (file) => !skipped.includes(path.relative(checkout, file)) })
  write(path.join(copy, 'scripts/prepare.mjs'), '')
  mkdirSync(target, { recursive: true })
  run(target, 'tar', '-xf', run(copy, 'npm', 'pack', '--silent', '--pack-destination', target))
}

/** A registry with the versions of these lock files. The archives come from npm's own cache. */
function fillRegistry(checkouts: readonly string[]): void {
  const contents = path.join(run(work, 'npm', 'config', 'get', 'cache'), '_cacache/content-v2')
  const documents = new Map<string, { name: string; versions: object; 'dist-tags': object }>()
  const missing = new Set<string>()
  const locks = checkouts.map((each) => JSON.parse(readFileSync(path.join(each, 'package-lock.json'), 'utf8')))
  for (const [place, entry] of locks.flatMap(({ packages }) => Object.entries(packages))) {
    const { name = place.split('node_modules/').at(-1), version, integrity, os, cpu } = entry
    if (integrity === undefined) continue
    const [algorithm, digest] = integrity.split('-')
    const hex = Buffer.from(digest, 'base64').toString('hex')
    const archive = `${algorithm}/${hex.slice(0, 2)}/${hex.slice(2, 4)}/${hex.slice(4)}`
    const runsHere = (os?.includes('linux') ?? true) && (cpu?.includes(process.arch) ?? true)
    if (runsHere && !existsSync(path.join(contents, archive))) missing.add(`${name}@${version}`)
    const document = documents.get(name) ?? { name, versions: {}, 'dist-tags': { latest: version } }
    document.versions[version] = { ...entry, name, dist: { integrity, tarball: `${mirrorUrl}/archives/${archive}` } }
    documents.set(name, document)
  }
  if (missing.size > 0) run(work, 'npm', 'cache', 'add', ...missing)
  for (const [name, document] of documents) write(path.join(mirror, 'npm', name), JSON.stringify(document))
  symlinkSync(contents, path.join(mirror, 'archives'))
}

function repository(name: string, files: Record<string, string>): void {
  const folder = path.join(mirror, 'git', name)
  for (const [file, text] of Object.entries(files)) write(path.join(folder, file), text)
  run(folder, 'git', 'init', '--quiet', '--initial-branch=main')
  run(folder, 'git', 'add', '.')
  run(folder, 'git', '-c', 'user.name=Test', '-c', 'user.email=test@example.org', 'commit', '--message=Add the server')
}

const released = (await releasedBuild()).dir
pack('released', released)
const withoutModules = (await releasedBuild(releases.find(({ version }) => version === '0.10.0'))).dir
pack('0.10.0', withoutModules)
pack('current', repositoryRoot)
fillRegistry([repositoryRoot, released, withoutModules])
symlinkSync(path.join(cache, 'base/debs'), path.join(mirror, 'debs'))
symlinkSync(path.join(cache, 'wheels'), path.join(mirror, 'wheels'))

// Each starts a published server, so that an install needs both Git and the registry.
repository('memory.git', {
  'package.json': JSON.stringify({
    name: 'memory-from-git',
    version: '1.0.0',
    bin: 'main.mjs',
    dependencies: { '@modelcontextprotocol/server-memory': '*' },
  }),
  'main.mjs': "#!/usr/bin/env node\nimport '@modelcontextprotocol/server-memory/dist/index.js'\n",
})
repository('time.git', {
  'pyproject.toml': `[build-system]
requires = ["flit_core"]
build-backend = "flit_core.buildapi"

[project]
name = "time-from-git"
version = "1.0.0"
description = "A server in a Git repository"
dependencies = ["mcp-server-time"]
scripts = { time-from-git = "time_from_git:main" }
`,
  'time_from_git.py': 'from mcp_server_time import main\n',
})
