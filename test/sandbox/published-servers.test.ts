import { execFileSync } from 'node:child_process'
import { copyFileSync, cpSync, existsSync, mkdirSync, readdirSync, readFileSync, rmSync, symlinkSync } from 'node:fs'
import path from 'node:path'
import { buildSync } from 'esbuild'
import { afterAll, beforeAll, expect, it } from 'vitest'
import { startLocalCluster, type LocalCluster, type LocalNode } from '../../scripts/lib/local-cluster.ts'
import { repositoryRoot } from '../../scripts/lib/node-process.ts'
import { api, call, hostsOf } from '../e2e/server-api.ts'
import { waitFor } from '../wait.ts'
import { callTool, directoryWith, installed, listen } from './helpers.ts'
import { execCliSync } from '../e2e/built-cli.ts'

const memoryPackage = '@modelcontextprotocol/server-memory'
const manifest = {
  name: memoryPackage,
  version: '1.0.0',
  type: 'module',
  bin: { 'mcp-server-memory': 'dist/index.js' },
}
const modules = path.join(repositoryRoot, 'node_modules')
const root = directoryWith({ 'package/package.json': JSON.stringify(manifest), 'files/a.txt': 'first' })
const at = (name: string) => path.join(root, name)
const authorizations: unknown[] = []
let registry: Awaited<ReturnType<typeof listen>>
let home: string
let cluster: LocalCluster
let node: LocalNode

/** The published memory server with its dependencies bundled, so that the registry has one package to serve. */
function packMemoryServer(): Buffer {
  const entryPoints = [path.join(modules, memoryPackage, 'dist/index.js')]
  buildSync({ entryPoints, outfile: at('package/dist/index.js'), bundle: true, platform: 'node', format: 'esm' })
  return execFileSync('tar', ['-cz', '-C', root, 'package'], { maxBuffer: 2 ** 26 })
}

/** Node and npm as nvm installs them. Returns the directory for PATH. */
function installNodeUnder(directory: string): string {
  const prefix = path.join(directory, '.nvm/versions/node/current')
  const npm = path.resolve(installed('npx'), '../..')
  mkdirSync(path.join(prefix, 'bin'), { recursive: true })
  copyFileSync(process.execPath, path.join(prefix, 'bin/node'))
  cpSync(npm, path.join(prefix, 'lib/node_modules/npm'), { recursive: true, dereference: true })
  symlinkSync('../lib/node_modules/npm/bin/npx-cli.js', path.join(prefix, 'bin/npx'))
  return path.join(prefix, 'bin')
}

beforeAll(async () => {
  const tarball = packMemoryServer()
  registry = await listen((request, response) => {
    authorizations.push(request.headers.authorization)
    if (request.url === '/memory.tgz') return response.end(tarball)
    const versions = { '1.0.0': { ...manifest, dist: { tarball: `${registry.url}/memory.tgz` } } }
    const isKnown = decodeURIComponent(request.url ?? '') === `/${memoryPackage}`
    response.writeHead(isKnown ? 200 : 404, { 'content-type': 'application/json' })
    return response.end(
      JSON.stringify(isKnown ? { name: memoryPackage, 'dist-tags': { latest: '1.0.0' }, versions } : {}),
    )
  })
  home = directoryWith({
    '.npmrc': `registry=${registry.url}/\n//127.0.0.1:${registry.port}/:_authToken=of-the-user\n`,
  })
  // npm passes its own settings to the scripts that it runs.
  const unset = Object.keys(process.env).filter((name) => /^npm_config_/i.test(name))
  const env = { ...Object.fromEntries(unset.map((name) => [name, ''])), HOME: home }
  const filesystem = path.join(modules, '.bin/mcp-server-filesystem')
  cluster = await startLocalCluster({
    nodes: 1,
    env: { ...env, PATH: `${installNodeUnder(home)}:${process.env.PATH}` },
    config: { registry: { allowCommands: 'sandboxed' } },
    servers: { files: { command: filesystem, args: [root], sandbox: { write: [at('files')] } } },
  })
  node = cluster.node('n1')
})

afterAll(async () => {
  await cluster.stop()
  registry.close()
  for (const directory of [root, home]) rmSync(directory, { recursive: true })
})

it("runs the memory server with npx from the node's registry, and keeps its data across a restart", async () => {
  const add = ['server', 'add', 'memory', '--sandbox', '--no-wait', '--url', node.url, '--', 'npx', '-y', memoryPackage]
  execCliSync(add, { stdio: 'pipe' })
  await hostsOf(node, 'memory')
  const entities = [{ name: 'Quorate', entityType: 'project', observations: [] }]
  await callTool(node, 'memory__create_entities', { entities })

  await api(node, 'POST /servers/memory/restart', {})
  const starts = () => readFileSync(node.logFile, 'utf8').match(/^(?=.*sandbox-started).*"memory"/gm)?.length ?? 0
  await waitFor('a second start', () => starts() > 1)
  await waitFor('an answer', async () => (await call(node, 'memory__read_graph')).status === 200)
  expect((await callTool(node, 'memory__read_graph')).structuredContent.entities).toEqual(entities)
  expect(new Set(authorizations)).toEqual(new Set([undefined]))
  // Asked for the node's settings, npm may create its cache directory. Nothing of the sandbox gets there.
  const cache = path.join(home, '.npm')
  expect(existsSync(cache) ? readdirSync(cache) : []).toEqual([])
})

it('confines the filesystem server more tightly than its own arguments do', async () => {
  await hostsOf(node, 'files')
  await callTool(node, 'files__write_file', { path: at('files/b.txt'), content: 'second' })
  expect(readFileSync(at('files/b.txt'), 'utf8')).toBe('second')
  expect((await callTool(node, 'files__read_text_file', { path: at('files/a.txt') })).content[0].text).toBe('first')
  expect((await callTool(node, 'files__list_directory', { path: root })).content[0].text).toBe('[DIR] files')
})
