/**
 * One node with a site's settings of npm and uv. They must give the same result in the launcher alone, and under the
 * node: as a package and without one, in a sandbox and outside.
 */
import { execFile } from 'node:child_process'
import { cpSync, mkdirSync, rmSync, symlinkSync } from 'node:fs'
import path from 'node:path'
import { promisify } from 'node:util'
import { afterAll, beforeAll, expect, onTestFinished } from 'vitest'
import { startLocalCluster } from '../../scripts/lib/local-cluster.ts'
import { LocalRegistry } from '../../scripts/lib/local-registry.ts'
import { api, call } from '../e2e/server-api.ts'
import { writeFiles } from '../published/launcher-packages.ts'
import { waitFor } from '../wait.ts'
import { directoryWith, installed } from './helpers.ts'

export const root = directoryWith({ 'home/.keep': '', 'site/pins.txt': '-c more.txt', 'site/more.txt': 'pinned<2' })
export let registry: LocalRegistry
export let cluster
let env
let count = 0
export const pathToken = 'planted-in-a-path'

beforeAll(async () => {
  registry = await LocalRegistry.start()
  // A copy, because a test writes npm's built-in file.
  cpSync(path.resolve(installed('npm'), '../..'), `${root}/node_modules/npm`, { recursive: true, dereference: true })
  mkdirSync(`${root}/bin`)
  for (const name of ['npm', 'npx']) symlinkSync(`${root}/node_modules/npm/bin/${name}-cli.js`, `${root}/bin/${name}`)
  env = {
    HOME: `${root}/home`,
    PATH: `${root}/bin:${process.env['PATH']}`,
    XDG_CONFIG_DIRS: `${root}/absent:${root}/xdg`,
    // A launcher that has lost the site's registry must not reach a public one.
    ...Object.fromEntries(['https_proxy', 'HTTPS_PROXY'].map((name) => [name, registry.url])),
    ...Object.fromEntries(['no_proxy', 'NO_PROXY'].map((name) => [name, '127.0.0.1'])),
    PATH_TOKEN: pathToken,
    SITE_DATE: '2021-01-01',
    npm_config_registry: registry.url,
    npm_config_from_variable: 'variable',
    UV_CONSTRAINT: `${root}/site/pins.txt`,
    UV_SYSTEM_PYTHON: '1',
    UV_PYTHON_DOWNLOADS: 'never',
  }
  // npm passes its own settings to the scripts that it runs.
  const inherited = Object.keys(process.env).filter((each) => /^(?:npm_config|UV)_/i.test(each))
  const cleared = Object.fromEntries(inherited.map((each) => [each, undefined]))
  const config = { registry: { allowCommands: true, allowPaths: [root] } }
  cluster = await startLocalCluster({ nodes: 1, env: { ...cleared, ...env }, config })
})

afterAll(async () => {
  await cluster?.stop()
  await registry?.stop()
  rmSync(root, { recursive: true, force: true })
})

export function withFiles(files: Record<string, string>) {
  writeFiles(root, files)
  onTestFinished(() => Object.keys(files).forEach((file) => rmSync(`${root}/${file}`)))
}

/** Returns what the server reports, and the settings that its log and its status name. */
export async function serve([command, ...args]: string[], entry: object) {
  const [node] = cluster.nodes
  const name = `s${++count}`
  expect(await api(node, 'POST /servers', { name, command, args, ...entry })).toMatchObject({ status: 201 })
  const isSettled = ({ status, reason }) => status === 'ready' || /exited|cannot be started/.test(reason)
  let view
  const hasSettled = async () => {
    view = (await api(node, `GET /servers/${name}`)).body
    return view.replicas?.some(isSettled) || view.install?.error
  }
  // Four installs run at once.
  await waitFor(() => `server ${name} to settle: ${JSON.stringify(view)}`, hasSettled, 180_000, 250)
  const failure = view.install?.error ?? (view.replicas[0].status === 'ready' ? null : view.replicas[0].reason)
  const report = failure ?? (await call(node, `${name}__report`)).body.result.content[0].text
  const namedIn = async (route) =>
    JSON.stringify((await api(node, route)).body).match(/(?<=setting )\S+(?= does not apply)/g) ?? []
  const [logged, shown] = [await namedIn(`GET /servers/${name}/logs`), await namedIn(`GET /servers/${name}`)]
  await api(node, `DELETE /servers/${name}`)
  return { report, logged, shown }
}

export const ways = [true, false].flatMap((sandbox) =>
  [true, false].map((isPackage) => ({ sandbox, package: isPackage })),
)

export async function expectSame(words: string[], expected: string) {
  const caches = { npm_config_cache: `${root}/cache/${++count}`, UV_CACHE_DIR: `${root}/cache/${count}` }
  const options = { env: { ...env, ...caches }, cwd: root }
  const { stdout } = await promisify(execFile)(words[0], [...words.slice(1), '--once'], options)
  expect(stdout.trim(), 'the launcher alone').toBe(expected)
  const served = await Promise.all(ways.map(async (way) => ({ way, ...(await serve(words, way)) })))
  expect(served).toEqual(ways.map((way) => ({ way, report: expected, logged: [], shown: [] })))
}
