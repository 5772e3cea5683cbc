/**
 * Nodes that install from a loopback registry with a token, and a package whose server runs the code that it is sent.
 */
import { spawnSync } from 'node:child_process'
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { afterAll, beforeAll, vi } from 'vitest'
import { startLocalCluster, type LocalCluster, type LocalNode } from '../../../scripts/lib/local-cluster.ts'
import { LocalRegistry } from '../../../scripts/lib/local-registry.ts'
import { repositoryRoot } from '../../../scripts/lib/node-process.ts'
import { waitFor } from '../../wait.ts'
import { tryCli } from '../built-cli.ts'
import { call } from '../server-api.ts'

vi.setConfig({ testTimeout: 240_000, hookTimeout: 120_000 })

export const token = 'registry-token-0123456789'
export const hasSandbox = spawnSync('bwrap', ['--unshare-all', '--ro-bind', '/', '/', 'true']).status === 0
export const scratch = mkdtempSync(path.join(tmpdir(), 'quorate-packages-'))
export let registry: LocalRegistry
export let cluster: LocalCluster
export let env: Record<string, string>

const source = readFileSync(path.join(repositoryRoot, 'test/fixtures/volume-server.mjs'), 'utf8')

/** Its code sees `version`, `here` (its own directory) and `dependency` (the version of the package `part`). */
export function publish(name: string, version: string, manifest: object = {}, files: Record<string, string> = {}) {
  const head = `#!/usr/bin/env node
import dependency from 'part'
Object.assign(globalThis, { version: '${version}', dependency, here: new URL('.', import.meta.url).pathname })\n`
  const whole = { name, version, bin: { [name]: 'main.mjs' }, dependencies: { part: '^1' }, ...manifest }
  registry.publish(whole, { 'main.mjs': head + source, ...files })
}

export const publishPart = (version: string) =>
  registry.publish({ name: 'part', version }, { 'index.js': `module.exports = '${version}'` })

export const running = (): LocalNode => cluster.nodes.find((node) => node.isRunning)

export const quorate = (...args: string[]) => quorateWith({}, ...args)

export const quorateWith = (variables: object, ...args: string[]) =>
  tryCli(args, { env: { QUORATE_URL: running().url, ...variables } })

/** Waits until the server answers. */
export async function run(server: string, code: string, { tool = 'read', node = running() } = {}) {
  let answer
  const ask = async () => (answer = await call(node, `${server}__${tool}`, { code })).body.result?.structuredContent
  return (await waitFor(() => `an answer of ${server}: ${JSON.stringify(answer)}`, ask, 60_000, 100)).value
}

/** `optionsOf` is called once the registry runs. */
export function usePackageCluster(optionsOf: () => object) {
  beforeAll(async () => {
    registry = await LocalRegistry.start({ token })
    publishPart('1.0.0')
    const home = path.join(scratch, 'home')
    mkdirSync(home)
    writeFileSync(`${home}/.npmrc`, `${registry.url.replace('http:', '')}:_authToken=${token}\n`)
    const npm = { npm_config_registry: registry.url, npm_config_userconfig: `${home}/.npmrc` }
    env = { HOME: home, ...npm, UV_DEFAULT_INDEX: registry.indexUrl, UV_PYTHON_DOWNLOADS: 'never' }
    cluster = await startLocalCluster({ nodes: 3, env, ...optionsOf() })
  })
  afterAll(async () => {
    await cluster?.stop()
    await registry?.stop()
    rmSync(scratch, { recursive: true, force: true })
  })
}
