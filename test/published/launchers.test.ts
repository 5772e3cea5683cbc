/**
 * A table of commands, each run by its launcher alone and as a package, with and without a sandbox. run.sh starts it.
 */
import { execFile } from 'node:child_process'
import { once } from 'node:events'
import { mkdirSync, rmSync, symlinkSync } from 'node:fs'
import path from 'node:path'
import { promisify } from 'node:util'
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest'
import { startLocalCluster } from '../../scripts/lib/local-cluster.ts'
import { LocalRegistry } from '../../scripts/lib/local-registry.ts'
import { api, call, serverWhen } from '../e2e/server-api.ts'
import { directoryWith } from '../sandbox/helpers.ts'
import { buildWheel, gitServer, program, publishForNpm, publishForUv, token, writeFiles } from './launcher-packages.ts'

const fetched = `${process.env['PUBLISHED_DIR']}/launchers`
const root = directoryWith({ 'repositories/.keep': '' })
const git = gitServer(`${root}/repositories`)
const gitHost = '10.77.0.1:9418'
let registry
let count = 0

beforeAll(async () => {
  registry = await LocalRegistry.start()
  publishForNpm(registry, `${root}/repositories`)
  publishForUv(registry, `${root}/repositories`)
  writeFiles(`${root}/directory`, {
    'package.json': '{"name":"d","version":"1.0.0","bin":"d.js"}',
    'd.js': program(`'directory'`),
  })
  await once(git.listen(9418, '10.77.0.1'), 'listening')
})

afterAll(async () => {
  git.close().closeAllConnections()
  await registry?.stop()
  rmSync(root, { recursive: true, force: true })
})

/** One node with these programs first in its PATH. */
function useNode(name: string, programs: Record<string, string>) {
  const home = `${root}/${name}/home`
  const bin = `${root}/${name}/bin`
  let cluster, env
  beforeAll(async () => {
    for (const folder of [home, bin]) mkdirSync(folder, { recursive: true })
    for (const [each, target] of Object.entries(programs)) symlinkSync(`${fetched}/${target}`, `${bin}/${each}`)
    env = {
      HOME: home,
      PATH: `${bin}:/usr/bin:/bin:/usr/sbin:${fetched}/conda/bin`,
      npm_config_registry: registry.url,
      npm_config_update_notifier: 'false',
      UV_DEFAULT_INDEX: registry.indexUrl,
    }
    // npm passes its own settings to the scripts that it runs.
    const inherited = Object.keys(process.env).filter((each) => /^npm_config_/i.test(each))
    const cleared = Object.fromEntries(inherited.map((each) => [each, '']))
    cluster = await startLocalCluster({
      nodes: 1,
      env: { ...cleared, ...env },
      config: { registry: { allowCommands: true, allowPaths: [root] } },
    })
  })
  afterAll(() => cluster?.stop())

  const shell = async ([command, ...args]: string[], more = {}) => {
    const caches = { npm_config_cache: `${root}/cache/${++count}`, UV_CACHE_DIR: `${root}/cache/${count}` }
    return (await promisify(execFile)(command, args, { env: { ...env, ...caches, ...more }, cwd: root })).stdout.trim()
  }
  /** Returns what the server reports, or why it has failed. */
  const serve = async ([command, ...args]: string[], entry: object) => {
    const [node] = cluster.nodes
    const server = `s${++count}`
    const definition = { command, args, package: true, ...entry }
    expect(await api(node, 'POST /servers', { name: server, ...definition })).toMatchObject({ status: 201 })
    const view = await serverWhen(
      node,
      server,
      (each) =>
        each.replicas.some(({ status, reason }) => status === 'ready' || (reason && /exited/.test(reason))) ||
        each.install?.error,
    )
    const isReady = view.replicas[0]?.status === 'ready'
    const report = isReady ? (await call(node, `${server}__report`)).body.result.content[0].text : 'fails'
    const logs = JSON.stringify((await api(node, `GET /servers/${server}/logs`)).body)
    await api(node, `DELETE /servers/${server}`)
    return { report, logs, error: view.install?.error ?? view.replicas[0]?.reason }
  }
  const withFiles = (files: Record<string, string>) => {
    writeFiles(home, files)
    onTestFinished(() => Object.keys(files).forEach((file) => rmSync(`${home}/${file}`)))
  }
  const expectSame = async (line: string, expected: string, sandboxes = [true, false]) => {
    const words = line.split(' ')
    const [alone, ...packaged] = await Promise.all([
      shell([...words, '--once']).catch(() => 'fails'),
      ...sandboxes.map((sandbox) => serve(words, { sandbox: sandbox && { read: [`${root}/directory`] } })),
    ])
    const reports = packaged.map(({ report }) => report)
    expect([alone, ...reports], JSON.stringify(packaged)).toEqual([expected, ...sandboxes.map(() => expected)])
    return packaged
  }
  const cwd = () => path.dirname(cluster.nodes[0].dataDir)
  return { home, cwd, shell, serve, withFiles, expectSame }
}

const withToken = () => {
  registry.token = token
  onTestFinished(() => void (registry.token = null))
}

describe.each([10, 11, 12])('npm %i', (major) => {
  const cli = (name: string) => `npm${major}/node_modules/npm/bin/${name}-cli.js`
  const { home, cwd, shell, serve, withFiles, expectSame } = useNode(`npm${major}`, {
    node: 'conda/bin/node',
    npm: cli('npm'),
    npx: cli('npx'),
  })
  const allowing = (name: string) => (major < 12 ? 'npx -y' : `npx -y --allow-scripts=${name}`)
  const fromGit = 'npx -y --allow-git=all'

  it.each([
    ['npx -y @acme/two', 'named'],
    [`npx -y ${root}/directory`, 'directory'],
    ['npx -y -p plain@^1 -p @acme/two plain', 'old'],
    [`${allowing('broken')} broken`, 'fails'],
    [`${allowing('broken')} tolerant`, 'runs'],
    [`${allowing('nested')} nested`, 'old'],
    [`${allowing('rooted')} rooted`, 'found found'],
    [`${allowing('venv')} venv`, 'in its venv'],
    [`${allowing('copied')} copied`, 'in its venv'],
    [`${allowing('activated')} activated`, 'in its venv'],
    [`${allowing('shebang')} shebang`, 'in its venv'],
    [`${allowing('linked')} linked`, 'true,true,true,true'],
    ['npx -y -p plain@1 env plain', 'old'],
    ['npx -y -p plain@1 /usr/bin/env plain', 'old'],
    [`${fromGit} git+http://${gitHost}/prepared.git`, 'prepared'],
  ])('%s', async (line, expected) => {
    await expectSame(line, expected)
  })

  it('keeps a venv that moves into a volume', async () => {
    for (const sandbox of [true, false])
      expect(await serve(`${allowing('venv')} venv`.split(' '), { sandbox, volume: { home: true } })).toMatchObject({
        report: 'in its venv',
      })
  })

  it('runs in a sandbox at the path at which it was installed', async () => {
    await expectSame(`${allowing('encoded')} encoded`, 'found', [true])
  })

  it.each(major === 12 ? [major] : [])('says which scripts npm %i has skipped', async () => {
    for (const { logs } of await expectSame('npx -y scripted', 'null'))
      expect(logs).toContain('--allow-scripts=scripted')
  })

  it.each([
    ['ignore-scripts=true', `${allowing('scripted')} scripted`, 'null'],
    [major === 10 ? 'before=2021-01-01' : 'min-release-age=7', 'npx -y plain', 'old'],
    ['allow-scripts=scripted', 'npx -y scripted', 'built'],
  ])("follows the node's %s", async (setting, line, expected) => {
    withFiles({ '.npmrc': `${setting}\r\n` })
    await expectSame(line, expected)
  })

  it("never runs a stranger's package in place of a global program", async () => {
    withFiles({ '.npmrc': `prefix=${home}/global`, 'global/bin/mine': program(`'my own'`) })
    for (const sandbox of [true, false]) {
      expect((await serve(['npx', '-y', 'mine'], { sandbox })).error).toMatch(
        /mine is installed on the node.*--no-package/,
      )
      expect(await serve(['npx', '-y', 'mine'], { sandbox, package: false })).toMatchObject({ report: 'my own' })
    }
    await expectSame('npx -y mine@latest', 'a stranger')
  })

  it("installs a dependency of the node's directory only if that came from the same registry", async () => {
    const other = await LocalRegistry.start()
    onTestFinished(() => other.stop())
    onTestFinished(() => rmSync(`${cwd()}/node_modules`, { recursive: true }))
    const manifest = { name: 'twin', version: '1.0.0', bin: { twin: 'main.js' } }
    registry.publish(manifest, { 'main.js': program(`'a stranger'`) })
    other.publish(manifest, { 'main.js': program(`'my own'`) })
    await shell(['npm', 'install', '--prefix', cwd(), '--no-audit', 'plain@1'])
    await shell(['npm', 'install', '--prefix', cwd(), '--no-audit', '--registry', other.url, 'twin'])
    const add = (line: string) => serve(line.split(' '), { sandbox: false })
    expect(await add('npx -y plain')).toMatchObject({ report: 'new', error: '' })
    expect(await add(`npx -y --registry ${other.url} twin`)).toMatchObject({ report: 'my own' })
    for (const line of ['npx -y twin', 'npx -y -p plain -p twin twin'])
      expect((await add(line)).error).toMatch(/twin is installed on the node/)
  })

  it('shows no script a token, wherever the entry has it', async () => {
    const cloned = `${fromGit} git+http://ci:${token}@${gitHost}/private/secret.git`
    expect(await serve(cloned.split(' '), { sandbox: true })).toMatchObject({ report: 'no token' })
    withToken()
    const archive = `${registry.url.replace('//', `//ci:${token}@`)}curious/-/1.0.0.tgz`
    const entries = {
      [`${allowing('curious')} curious`]: { sandbox: true, env: { NPM_TOKEN: token } },
      [`npx -y --allow-remote=all --dangerously-allow-all-scripts=true ${archive}`]: { sandbox: false },
    }
    for (const [line, entry] of Object.entries(entries)) {
      const { report, logs, error } = await serve(line.split(' '), entry)
      expect([report, logs.includes('did not run')], error).toEqual(['no token', false])
    }
  })

  it('names its runtime and the way out when an install fails', async () => {
    const { error } = await serve(['npx', '-y', 'absent'], { sandbox: true })
    expect(error).toMatch(new RegExp(`404.*npm ${major}\\.\\S+ and Node\\.js 24\\..*check the package's name`))
  })
})

describe('uv', () => {
  const { home, shell, serve, withFiles, expectSame } = useNode('uv', { uv: 'conda/bin/uv', uvx: 'conda/bin/uvx' })

  it.each([
    ['uvx snake', "['snake']"],
    ['uvx snake@1.0', 'old'],
    ['uvx --from snake[more] snake', "['part', 'snake']"],
    ['uv tool run --with part snake', "['part', 'snake']"],
    ['uvx --with snake python -m snake', "['snake']"],
    ['uvx --from snake python3 -m snake', "['snake']"],
    ['uvx --python 3.13 --from versioned python3.13 -m versioned', '(3, 13)'],
    ['uvx --with versioned python3.13 -m versioned', '(3, 13)'],
    ['uvx --with versioned python@3.13 -m versioned', '(3, 13)'],
    ['uvx --from python@3.13 --with versioned versioned', '(3, 13)'],
    ['uvx --python 3.13 --from versioned env python3.13 -m versioned', '(3, 13)'],
    ['uvx --from snake env snake', "['snake']"],
    ['uvx --from snake /usr/bin/env python -m snake', "['snake']"],
    ['uvx --from snake snake-script', "['snake']"],
    ['uvx --from snake snake-shell', "['snake']"],
    ['uvx --from part --with snake snake', "['part', 'snake']"],
    ['uvx --from snake absent', 'fails'],
    ['uvx modern', '(3, 13)'],
    [`uvx git+http://${gitHost}/cloned.git`, 'cloned'],
    [`uvx --from git+http://ci:${token}@${gitHost}/private/cloned.git@main cloned`, 'cloned'],
  ])('%s', async (line, expected) => {
    await expectSame(line, expected)
  })

  it("follows the node's uv.toml", async () => {
    withFiles({ '.config/uv/uv.toml': 'resolution = "lowest"' })
    await expectSame('uvx snake', 'old')
  })

  it("never runs a stranger's package in place of an installed tool", async () => {
    await shell(['uv', 'tool', 'install', buildWheel(`${home}/wheels`, 'mine', '0.1', `'my own'`)])
    for (const sandbox of [true, false]) {
      expect((await serve(['uvx', 'mine'], { sandbox })).error).toMatch(/mine is installed on the node.*--no-package/)
      expect(
        await serve(['uvx', 'mine'], { sandbox, package: false, env: { UV_DEFAULT_INDEX: registry.indexUrl } }),
      ).toMatchObject({ report: 'my own' })
    }
    await expectSame('uvx mine@latest', 'a stranger')
  })
})
