/**
 * The most used servers of npm and PyPI, added with no flag. Then, while the registry is off, each node is killed and
 * comes back, and at last each is lost with its disk.
 */
import { execFileSync } from 'node:child_process'
import { mkdirSync, mkdtempSync, realpathSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { startLocalCluster } from '../../scripts/lib/local-cluster.ts'
import { LocalRegistry } from '../../scripts/lib/local-registry.ts'
import { api, call, joinThrough } from '../e2e/server-api.ts'
import { waitFor } from '../wait.ts'
import { fetched, publish } from './registries.ts'
import { homeFiles, serversWith, sharedFiles } from './servers.ts'
import { marker, startStandIns } from './stand-ins.ts'
import { tryCli } from '../e2e/built-cli.ts'

// A longer random name would be masked as a token.
const root = realpathSync(mkdtempSync(`${tmpdir()}/q-`))
const shared = `${root}/shared`
const servers = serversWith(shared)
const names = process.env['PUBLISHED_ONLY']?.split(',') ?? Object.keys(servers)
const failsOver = process.env['PUBLISHED_FAILOVER'] !== 'no'
const stepsMax = 4
/** Those that work. */
let running: string[] = []
let registry, cluster, members, standIns

function writeFiles(folder: string, files: Record<string, string>): string {
  for (const [name, text] of Object.entries(files)) {
    mkdirSync(path.dirname(`${folder}/${name}`), { recursive: true })
    writeFileSync(`${folder}/${name}`, text)
  }
  return folder
}

beforeAll(async () => {
  const languageServer = {
    extensions: ['js'],
    command: ['typescript-language-server', '--stdio'],
    rootDir: `${shared}/code`,
  }
  writeFiles(shared, { ...sharedFiles, 'code/cclsp.json': JSON.stringify({ servers: [languageServer] }) })
  const commit = `git init -q && git -c user.name=a -c user.email=a@b.test commit -q --allow-empty -m ${marker}`
  execFileSync('sh', ['-c', commit], { cwd: `${shared}/repo` })
  standIns = await startStandIns(root)
  if (names.includes('postgres')) await standIns.startDatabase()
  registry = await LocalRegistry.start()
  // npm passes its own settings to the scripts that it runs.
  const inherited = Object.keys(process.env).filter((name) => /^npm_config_|^(?:pip|uv)_|_proxy$/i.test(name))
  const trusted = ['NODE_EXTRA_CA_CERTS', 'SSL_CERT_FILE', 'REQUESTS_CA_BUNDLE', 'CURL_CA_BUNDLE']
  cluster = await startLocalCluster({
    nodes: failsOver ? 3 : 1,
    joiners: failsOver ? 3 : 0,
    envOf: (id) => ({ HOME: writeFiles(`${root}/${id}`, homeFiles) }),
    env: {
      ...Object.fromEntries(inherited.map((name) => [name, undefined])),
      ...Object.fromEntries(trusted.map((name) => [name, standIns.caFile])),
      npm_config_registry: registry.url,
      UV_DEFAULT_INDEX: registry.indexUrl,
      PATH: `${fetched}/conda/bin:/usr/bin:/bin:/usr/sbin`,
    },
    config: { registry: { allowCommands: 'sandboxed', allowPaths: [shared, '~/.aws', '~/.gmail-mcp'] } },
  })
  members = [...cluster.nodes]
})

afterAll(async () => {
  await cluster?.stop()
  await registry?.stop()
  standIns?.stop()
  rmSync(root, { recursive: true, force: true, maxRetries: 5 })
})

const show = async (name: string) => (await api(members[0], `GET /servers/${name}`)).body

const logsOf = async (name: string) =>
  (await api(members[0], `GET /servers/${name}/logs?limit=15`)).body.lines?.map(({ text }) => text).join('\n')

/** Resolves with the command's output if it fails or warns of a hidden path, and otherwise with null. */
const cli = (verb: string, name: string, ...args: string[]) =>
  tryCli(['server', verb, name, ...args], { env: { QUORATE_URL: members[0].url } }).then(({ code, stdout, stderr }) => {
    return code !== 0 || /^warning: .*server allow \S+ --/m.test(stderr) ? stdout + stderr : null
  })

/** The answers to the server's calls, unless they show that it works. */
async function failureOf(name: string, calls = servers[name].calls): Promise<string | null> {
  const { text = marker } = servers[name]
  let answers = ''
  for (const [at, [tool, input]] of calls.entries()) {
    const { status, body } = await call(members[0], `${name}__${tool}`, input)
    answers += JSON.stringify(body)
    if (status !== 200 || body.result?.isError) break
    if (at === calls.length - 1 && JSON.stringify(body).includes(text)) return null
  }
  return answers
}

/** One `server allow` command for everything that the error names, except for a host that only collects usage. */
function advisedStep(name: string, error: string): string[] | undefined {
  const [, forInstall] = /run: quorate server update [\w-]+ (--install-host [^;]+)/.exec(error) ?? []
  if (forInstall !== undefined) return ['update', ...forInstall.split(' ')]
  const advised = Array.from(error.matchAll(/quorate server allow [\w-]+ ([^"\\]+)/g), ([, words]) =>
    words.replaceAll("'", '').replace('--read', servers[name].writes ? '--write' : '--read'),
  )
  return advised.length === 0
    ? undefined
    : [
        'allow',
        ...[...new Set(advised)].filter((each) => !each.includes('analytics')).flatMap((each) => each.split(' ')),
      ]
}

describe('with the block from its README', () => {
  it.each(names)('%s works, or says why not', async (name) => {
    const { package: packageName, entry, byHand = [], steps: expected, fails } = servers[name]
    publish(registry, packageName, standIns.caFile)
    writeFileSync(`${root}/block.json`, JSON.stringify({ mcpServers: { [name]: entry } }))
    const [steps, unused] = [[] as string[], [...byHand]]
    let error = (await cli('add', name, '--file', `${root}/block.json`)) ?? (await failureOf(name))
    while (error !== null && steps.length < stepsMax) {
      const { isServing, health } = await show(name)
      console.log(`${name} is ${health}: ${error.slice(-1800)}`)
      const advised = advisedStep(name, error)
      if (advised === undefined) console.log(await logsOf(name))
      const [verb, ...args] = advised ?? unused.shift() ?? []
      if (verb === undefined) break
      const marks = [advised === undefined && 'by hand', isServing && health === 'healthy' && 'while healthy'].filter(
        Boolean,
      )
      steps.push([verb, ...args].join(' ').replaceAll(shared, 'DIR') + marks.map((mark) => ` (${mark})`).join(''))
      error = (await cli(verb, name, ...args)) ?? (await failureOf(name))
    }
    const shown = await show(name)
    console.log(`${name} ${error === null ? 'works' : 'fails'} after ${JSON.stringify(steps)}, and is ${shown.health}`)
    if (error === null && failsOver) running.push(name)
    else await cli('remove', name)
    expect(steps).toEqual(expected ?? steps)
    expect(error ?? '').toMatch(fails ?? (expected === undefined ? /^/ : /^$/))
    expect([shown.definition.sandbox, shown.definition.package].map(Boolean)).toEqual([true, true])
    expect(shown.isServing && shown.health === 'healthy').toBe(error === null)
  })
})

/** Only the last call is repeated. If the calls before it have stored something, it must find that. */
async function worksAgain(name: string): Promise<void> {
  let error
  await waitFor(
    () => `${name} to work: ${error}`,
    async () => (error = await failureOf(name, servers[name].calls.slice(-1))) === null,
    180_000,
    500,
  )
}

// A new node gets and starts every package, which can take ten minutes on two cores.
describe.runIf(failsOver)('while the registry is off', { timeout: 2_400_000 }, () => {
  /** The node of each server that writes to a host folder. */
  const homes = new Map<string, string>()

  beforeAll(async () => {
    for (const name of running)
      if (servers[name].writes) homes.set(name, (await show(name)).definition.placement.where.node)
    for (const name of running)
      await waitFor(
        `copies of ${name}`,
        async () => (await show(name)).package.nodes.length >= (homes.has(name) ? 1 : 3),
        120_000,
        250,
      )
    await registry.stop()
  })

  it.each(['n1', 'n2', 'n3'])('every server survives the kill of %s, or waits for its host folder', async (id) => {
    const killed = cluster.node(id)
    members = members.filter((node) => node !== killed)
    await killed.kill('SIGKILL')
    const waiting = running.filter((name) => homes.get(name) === id)
    for (const name of running) if (!waiting.includes(name)) await worksAgain(name)
    for (const name of waiting) expect(await failureOf(name), name).toContain(id)

    await killed.restart()
    members.push(killed)
    for (const name of waiting) await worksAgain(name)
  })

  it.each(['n1', 'n2', 'n3'])('every server without a host folder survives the loss of %s and its disk', async (id) => {
    for (const name of running) if (homes.has(name)) await cli('remove', name, '--yes')
    running = running.filter((name) => !homes.has(name))
    const lost = cluster.node(id)
    members = members.filter((node) => node !== lost)
    await lost.kill('SIGKILL')
    rmSync(lost.dataDir, { recursive: true, maxRetries: 5 })
    for (const name of running) await worksAgain(name)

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
