/** Ten published servers in the default sandbox, on a cluster that loses every disk while the registry is off. run.sh starts it. */
import { execFile, spawn } from 'node:child_process'
import { mkdirSync, readdirSync, readFileSync, rmSync, symlinkSync } from 'node:fs'
import { createServer } from 'node:http'
import path from 'node:path'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { startLocalCluster } from '../../scripts/lib/local-cluster.ts'
import { LocalRegistry } from '../../scripts/lib/local-registry.ts'
import { builtCli } from '../../scripts/lib/node-process.ts'
import { api, call, joinThrough } from '../e2e/server-api.ts'
import { directoryWith } from '../sandbox/helpers.ts'
import { waitFor } from '../wait.ts'
import { serversWith } from './servers.ts'

const fetched = process.env['PUBLISHED_DIR']
const root = directoryWith({ 'shared/.keep': '', 'tools/.keep': '' })
const servers = serversWith(`${root}/shared`)
const names = process.env['PUBLISHED_ONLY']?.split(',') ?? Object.keys(servers)
const dot = 'iVBORw0KGgoAAAANSUhEUgAAAAEAAAABCAYAAAAfFcSJAAAADUlEQVR42mNk+M9QDwADhgGAWjR9awAAAABJRU5ErkJggg=='
let registry, cluster, members, redis

const web = createServer((request, response) => {
  const { pathname, searchParams } = new URL(request.url, 'http://web.test')
  const results = [{ title: `A result for ${searchParams.get('q')}`, url: 'http://web.test/', content: '', score: 1 }]
  const [type, body] = {
    '/': ['text/html', '<title>A test page</title><p>The body of the page</p>'],
    '/dot.png': ['image/png', Buffer.from(dot, 'base64')],
    '/search': ['application/json', JSON.stringify({ query: searchParams.get('q'), results })],
  }[pathname] ?? ['text/plain']
  response.writeHead(body === undefined ? 404 : 200, { 'content-type': type }).end(body)
})

beforeAll(async () => {
  web.listen(80)
  const redisArgs = ['--protected-mode', 'no', '--save', '']
  redis = spawn(`${fetched}/conda/bin/redis-server`, redisArgs, { stdio: 'ignore' })
  registry = await LocalRegistry.start()
  const seen = new Set<string>()
  for (const name of Object.keys(JSON.parse(readFileSync(`${fetched}/package.json`, 'utf8')).dependencies))
    registry.publishInstalled(name, fetched, seen)
  for (const wheel of readdirSync(`${fetched}/wheels`))
    registry.publishFile(wheel, readFileSync(`${fetched}/wheels/${wheel}`))
  for (const tool of ['uv', 'uvx']) symlinkSync(`${fetched}/conda/bin/${tool}`, `${root}/tools/${tool}`)
  // npm passes its own settings to the scripts that it runs.
  const inherited = Object.keys(process.env).filter((name) => /^npm_config_/i.test(name))
  const homeOf = (id: string) => (mkdirSync(`${root}/${id}`), { HOME: `${root}/${id}` })
  cluster = await startLocalCluster({
    nodes: 3,
    joiners: 3,
    envOf: homeOf,
    env: {
      ...Object.fromEntries(inherited.map((name) => [name, ''])),
      npm_config_registry: registry.url,
      UV_DEFAULT_INDEX: registry.indexUrl,
      PATH: `${root}/tools:${path.dirname(process.execPath)}:/usr/bin:/bin:/usr/sbin`,
    },
    config: { registry: { allowCommands: 'sandboxed', allowPaths: [`${root}/shared`] } },
  })
  members = [...cluster.nodes]
})

afterAll(async () => {
  await cluster?.stop()
  await registry?.stop()
  redis?.kill()
  web.close().closeAllConnections()
  rmSync(root, { recursive: true, force: true })
})

const show = async (name: string) => (await api(members[0], `GET /servers/${name}`)).body

async function until(name: string, what: string, probe: () => Promise<unknown>) {
  await waitFor(what, probe, 120_000, 250).catch(async (error) => {
    const { body } = await api(members[0], `GET /servers/${name}/logs`)
    throw new Error(`${error.message}\n${JSON.stringify([await show(name), body]).slice(0, 6000)}`)
  })
}

async function expectItWorks(name: string) {
  const [tool, input, text] = servers[name].check
  let answer
  await until(
    name,
    `an answer of ${name}`,
    async () => (answer = await call(members[0], `${name}__${tool}`, input)).status === 200,
  )
  expect(JSON.stringify(answer.body)).toContain(text)
}

describe('with the command from its README', () => {
  it.each(names)('%s runs in the sandbox as a package', async (name) => {
    const { add, prepare = [] } = servers[name]
    const args = [builtCli, 'server', 'add', name, ...add.split(' ')]
    const failure = await new Promise<Error | null>((resolve) =>
      execFile(process.execPath, args, { env: { QUORATE_URL: members[0].url } }, resolve),
    )
    expect(failure?.message).toBeUndefined()
    for (const [tool, input] of prepare) {
      const { status, body } = await call(members[0], `${name}__${tool}`, input)
      expect([status, body.result?.isError ?? false], JSON.stringify(body)).toEqual([200, false])
    }
    await expectItWorks(name)
    await until(name, 'a copy on every node', async () => (await show(name)).package.nodes.length === 3)
    const shown = await show(name)
    expect(shown.definition.sandbox).toBeTruthy()
    console.log(name, shown.package.version, `${(shown.package.bytes / 2 ** 20).toFixed(1)} MiB`)
  })
})

describe('while the registry is off', () => {
  beforeAll(() => registry.stop())

  it.each(['n1', 'n2', 'n3'])('every server survives the loss of %s and its disk', async (id) => {
    const lost = cluster.node(id)
    members = members.filter((node) => node !== lost)
    await lost.kill('SIGKILL')
    rmSync(lost.dataDir, { recursive: true, maxRetries: 5 })
    for (const name of names) await expectItWorks(name)

    const taken = (route: string, body?: object) =>
      waitFor(
        route,
        () => api(members[0], route, body).then((answer) => answer.status < 300 && answer.body),
        60_000,
        250,
      )
    await taken(`DELETE /nodes/${id}`)
    const joiner = cluster.joiners.find(({ pid }) => pid === 0)
    await joinThrough(joiner, members, (await taken('POST /tokens', {})).token)
    members.push(joiner)
    const isWhole = async () => {
      const [raft, status] = [await taken('GET /raft'), await taken('GET /status')]
      return raft.voters.length === 3 && raft.votersOutgoing.length === 0 && status.blobs.missingCopies === 0
    }
    await waitFor('three voters with every copy', isWhole, 120_000, 250)
  })
})
