/**
 * A site's settings of npm and uv give the same result in the launcher alone, and under a node: as a package and
 * without one, in a sandbox and outside. The tests of uv need it in PATH.
 */
import { execFile } from 'node:child_process'
import { once } from 'node:events'
import { cpSync, mkdirSync, readFileSync, rmSync, symlinkSync } from 'node:fs'
import { createServer, get } from 'node:http'
import path from 'node:path'
import { promisify } from 'node:util'
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest'
import { startLocalCluster } from '../../scripts/lib/local-cluster.ts'
import { LocalRegistry } from '../../scripts/lib/local-registry.ts'
import { findOnPath } from '../../src/process/sandbox/support.ts'
import { api, call, serverWhen } from '../e2e/server-api.ts'
import { storedText } from '../e2e/stored-text.ts'
import { buildWheel, program, token, writeFiles } from '../published/launcher-packages.ts'
import { directoryWith, installed } from './helpers.ts'

const hasUv = findOnPath('uvx', process.env['PATH'] ?? '', '/') !== null
const root = directoryWith({ 'home/.keep': '', 'site/pins.txt': '-c more.txt', 'site/more.txt': 'pinned<2' })
let registry: LocalRegistry
let cluster, env
let count = 0
const pathToken = 'planted-in-a-path'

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

function withFiles(files: Record<string, string>) {
  writeFiles(root, files)
  onTestFinished(() => Object.keys(files).forEach((file) => rmSync(`${root}/${file}`)))
}

/** Returns what the server reports, and the settings that its log and its status name. */
async function serve([command, ...args]: string[], entry: object) {
  const [node] = cluster.nodes
  const name = `s${++count}`
  expect(await api(node, 'POST /servers', { name, command, args, ...entry })).toMatchObject({ status: 201 })
  const isSettled = ({ status, reason }) => status === 'ready' || /exited|cannot be started/.test(reason)
  const view = await serverWhen(node, name, (each) => each.replicas.some(isSettled) || each.install?.error)
  const failure = view.install?.error ?? (view.replicas[0].status === 'ready' ? null : view.replicas[0].reason)
  const report = failure ?? (await call(node, `${name}__report`)).body.result.content[0].text
  const namedIn = async (route) =>
    JSON.stringify((await api(node, route)).body).match(/(?<=setting )\S+(?= does not apply)/g) ?? []
  const [logged, shown] = [await namedIn(`GET /servers/${name}/logs`), await namedIn(`GET /servers/${name}`)]
  await api(node, `DELETE /servers/${name}`)
  return { report, logged, shown }
}

const ways = [true, false].flatMap((sandbox) => [true, false].map((isPackage) => ({ sandbox, package: isPackage })))

async function expectSame(words: string[], expected: string) {
  const caches = { npm_config_cache: `${root}/cache/${++count}`, UV_CACHE_DIR: `${root}/cache/${count}` }
  const options = { env: { ...env, ...caches }, cwd: root }
  const { stdout } = await promisify(execFile)(words[0], [...words.slice(1), '--once'], options)
  expect(stdout.trim(), 'the launcher alone').toBe(expected)
  const served = await Promise.all(ways.map(async (way) => ({ way, ...(await serve(words, way)) })))
  expect(served).toEqual(ways.map((way) => ({ way, report: expected, logged: [], shown: [] })))
}

describe('npm', () => {
  /** Its new version is the only one with this script, which writes its output to the file `made`. */
  function publish(report: string, script?: string): string[] {
    const name = `p${++count}`
    const manifest = { name, bin: { [name]: 'main.js' } }
    registry.publish({ ...manifest, version: '1.0.0' }, { 'main.js': program(`'old'`) })
    const scripts = script && { postinstall: `(${script}) > made` }
    const latest = {
      ...manifest,
      version: '2.0.0',
      publishedAt: new Date().toISOString(),
      scripts,
      hasInstallScript: !!script,
    }
    registry.publish(latest, { 'main.js': program(report) })
    return ['npx', '-y', name]
  }

  it.each([
    [
      'the global file that the built-in one names',
      { 'node_modules/npm/npmrc': `globalconfig=${root}/site/npmrc`, 'site/npmrc': 'before=2021-01-01' },
    ],
    [
      "the global file under the user's prefix, with a variable",
      { 'home/.npmrc': 'prefix=~/global', 'home/global/etc/npmrc': 'before=${SITE_DATE}' },
    ],
  ])('follows %s', async (_, files) => {
    withFiles(files)
    await expectSame(publish(`'new'`), 'old')
  })

  it('passes on unknown settings, and the file that one names', async () => {
    withFiles({ 'home/.npmrc': `from-file=${root}/site/data\ndangerously-allow-all-scripts=true`, 'site/data': 'file' })
    await expectSame(
      publish(`read('made').trim()`, 'cat $npm_config_from_file; echo " $npm_config_from_variable"'),
      'file variable',
    )
  })

  it("gives a token in a registry's path only to an install outside a sandbox, and shows it nowhere", async () => {
    withFiles({ 'home/.npmrc': `@team:registry=${registry.url}\${PATH_TOKEN}/` })
    for (const way of ways) {
      registry.requests.length = 0
      const { report } = await serve(['npx', '-y', '@team/absent'], way)
      const segment = way.package && !way.sandbox ? pathToken : 'withheld'
      expect(registry.requests.filter((each) => each.includes('absent'))[0]).toBe(`${segment}/@team/absent`)
      expect(report).not.toContain(pathToken)
    }
    withFiles({ 'node_modules/npm/npmrc': `@literal:registry=${registry.url}${pathToken}/` })
    expect((await serve(['npx', '-y', '@literal/absent'], { sandbox: false, package: false })).report).not.toContain(
      pathToken,
    )
    const [{ dataDir, logFile }] = cluster.nodes
    expect((storedText(dataDir) + readFileSync(logFile, 'utf8')).includes(pathToken)).toBe(false)
  })

  it("installs from such a registry with the node's token, or in a sandbox with the entry's", async () => {
    const gate = createServer(({ url, headers }, response) => {
      const [, rest] = /^\/(?:planted-in-a-path|token-of-the-entry)\/(.*)/.exec(url) ?? []
      if (rest === undefined) return void response.writeHead(401).end()
      // The registry builds the URLs of its archives from the host.
      const host = headers.host + url.slice(0, -rest.length - 1)
      get(registry.url + rest, { headers: { host } }, (answer) => answer.pipe(response.writeHead(answer.statusCode)))
    })
    await once(gate.listen(0, '127.0.0.1'), 'listening')
    onTestFinished(() => gate.close().closeAllConnections())
    const origin = `http://127.0.0.1:${gate.address().port}`
    // A sandbox reaches a port on loopback only if the node's settings name it.
    withFiles({ 'home/.npmrc': `@other:registry=${origin}/\n@team:registry=${origin}/\${PATH_TOKEN}/` })
    registry.publish(
      { name: '@team/tool', version: '1.0.0', bin: { tool: 'main.js' } },
      { 'main.js': program(`'private'`) },
    )
    const words = ['npx', '-y', '@team/tool']
    expect((await serve(words, { sandbox: false, package: true })).report).toBe('private')
    await api(cluster.nodes[0], 'PUT /credentials/npm', { value: 'token-of-the-entry' })
    const own = { 'npm_config_@team:registry': `${origin}/\${credential:npm}/` }
    expect(await serve(words, { sandbox: true, package: true, env: own })).toMatchObject({
      report: 'private',
      shown: [],
    })
  })

  it('keeps secrets from a script in a sandbox, and names the settings that do not apply', async () => {
    const lines = [
      `//a.invalid/:_authToken=${token}`,
      `mirror=https://ci:${token}@a.invalid`,
      `upload-token=${token}`,
      `wide=${root}/home`,
    ]
    withFiles({ 'home/.npmrc': [...lines, 'dangerously-allow-all-scripts=true'].join('\n') })
    const words = publish(`read('made')`, `env; cat $npm_config_globalconfig ${root}/home/.npmrc ~/.npmrc; true`)
    for (const isPackage of [true, false]) {
      const { report, ...named } = await serve(words, { sandbox: true, package: isPackage })
      expect([report.includes('mirror="https://a.invalid"'), report.includes(token)]).toEqual([true, false])
      expect([named.logged, named.shown.toSorted()]).toEqual([
        ['upload-token', 'wide'],
        ['upload-token', 'wide'],
      ])
    }
  })
})

describe.runIf(hasUv)('uv', () => {
  function publish(name: string): string[] {
    for (const [version, report] of Object.entries({ '1.0': 'old', '2.0': 'new' })) {
      const file = buildWheel(`${root}/wheels`, name, version, `'${report}'`)
      registry.publishFile(path.basename(file), readFileSync(file))
    }
    return ['uvx', name]
  }
  const index = () => ({ 'home/.config/uv/uv.toml': `[[index]]\nurl = "${registry.indexUrl}"\ndefault = true` })

  it("follows the system's file beside the user's", async () => {
    withFiles({ ...index(), 'xdg/uv/uv.toml': 'resolution = "lowest"' })
    await expectSame(publish('lowest'), 'old')
  })

  it('follows UV_CONSTRAINT, and the file that its file includes', async () => {
    withFiles(index())
    await expectSame(publish('pinned'), 'old')
  })

  it('asks no other index in a sandbox if one has a token in its path', async () => {
    withFiles({ ...index(), 'xdg/uv/uv.toml': `[[index]]\nurl = "${registry.url}${pathToken}/simple"` })
    const words = publish('private')
    for (const isPackage of [true, false])
      expect((await serve(words, { sandbox: true, package: isPackage })).report).toContain('has a token in its URL')
    expect(registry.requests.filter((each) => each.includes('private'))).toEqual([])
  })

  it("follows the user's global pin of Python", async () => {
    withFiles({ ...index(), 'home/.config/uv/.python-version': '3.99' })
    const words = publish('future')
    for (const way of ways) expect((await serve(words, way)).report).toContain('3.99')
  })

  it('installs from a folder of wheels alone', async () => {
    withFiles({ 'xdg/uv/uv.toml': 'no-index = true\nfind-links = ["../../wheels"]' })
    await expectSame(publish('offline'), 'new')
  })
})
