/**
 * Eight users, times `TEST_SCALE`, keep writing to the published memory server and to a Python server with
 * SQLite. After each fault, every user must read all of their own acknowledged writes, and none of another user's.
 */
import { execFileSync } from 'node:child_process'
import { rmSync } from 'node:fs'
import path from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import pLimit from 'p-limit'
import { expect, it, onTestFinished } from 'vitest'
import { startLocalCluster, type LocalNode } from '../../scripts/lib/local-cluster.ts'
import { repositoryRoot } from '../../scripts/lib/node-process.ts'
import { scaled } from '../scale.ts'
import { waitFor } from '../wait.ts'
import { apiKeysOf, keyOf } from '../e2e/security/principals.ts'
import { joinThrough } from '../e2e/server-api.ts'
import {
  cluster,
  env,
  hasSandbox,
  quorateWith,
  registry,
  scratch,
  token,
  usePackageCluster,
} from '../e2e/servers/package-bed.ts'

const users = Array.from({ length: scaled(8) }, (_, index) => `user${index}`)
const apiKeys = apiKeysOf({ admin: 'admin', ...Object.fromEntries(users.map((user) => [user, 'client'])) })
const config = { registry: { allowCommands: true }, auth: { apiKeys } }
usePackageCluster(() => ({ joiners: 1, config }))

const memory = '@modelcontextprotocol/server-memory'
const servers = {
  memory: {
    entry: () => ({ command: 'npx', args: ['-y', memory], env: { NPM_TOKEN: token }, sandbox: hasSandbox }),
    write: (name) => ['create_entities', { entities: [{ name, entityType: 'note', observations: [] }] }],
    read: 'read_graph',
    notesIn: ({ entities }) => entities.map(({ name }) => name),
  },
  sqlite: {
    entry: () => ({
      command: execFileSync('python3', ['-c', 'import sys; print(sys.executable)'], { encoding: 'utf8' }).trim(),
      args: [path.join(repositoryRoot, 'test/fixtures/sqlite-notes.py')],
    }),
    write: (note) => ['add', { note }],
    read: 'list',
    notesIn: ({ notes }) => notes,
  },
}
const names = Object.keys(servers)
/** One for each user of each server. `sent` counts the writes, of which `acknowledged` have got a result. */
const accounts = users.flatMap((user) => names.map((server) => ({ user, server, sent: 0, acknowledged: [] })))

const stepMs = 600_000
const callsAtOnce = 6
/** The nodes that take requests. */
let entries = new Set<LocalNode>()
let turn = 0

async function send(who: string, route: string, body?: object) {
  const [method, resource] = route.split(' ')
  const { url } = [...entries][(turn += 1) % entries.size]
  const headers = { 'content-type': 'application/json', authorization: `Bearer ${keyOf(who)}` }
  const signal = AbortSignal.timeout(60_000)
  const response = await fetch(`${url}/v1${resource}`, { method, headers, body: JSON.stringify(body), signal })
  const answer = await response.json()
  if (!response.ok || answer.result?.isError) throw new Error(JSON.stringify(answer))
  return answer
}

/** Repeats a request until it succeeds, and its answer meets the condition. */
function persist(who: string, route: string, body?: object, condition = (_answer): unknown => true) {
  let last
  const attempt = () =>
    send(who, route, body).then(
      (answer) => ((last = JSON.stringify(answer)), condition(answer) && answer),
      (error) => ((last = error), false),
    )
  return waitFor(() => `${route} of ${who}: ${String(last).slice(0, 1000)}`, attempt, stepMs, 250)
}

async function write(account) {
  const note = `${account.user}/${(account.sent += 1)}`
  const [tool, input] = servers[account.server].write(note)
  await send(account.user, `POST /tools/${account.server}__${tool}/call`, { arguments: input }).then(
    () => account.acknowledged.push(note),
    () => sleep(250),
  )
}

/** Goes on until every account has a further acknowledged write. */
const writeAll = () =>
  pLimit(callsAtOnce).map(accounts, (account) => {
    const before = account.acknowledged.length
    const hasWritten = () => write(account).then(() => account.acknowledged.length > before)
    return waitFor(`a write of ${account.user} to ${account.server}`, hasWritten, stepMs)
  })

const expectEveryWrite = () =>
  pLimit(callsAtOnce).map(accounts, async ({ user, server, acknowledged }) => {
    const { result } = await persist(user, `POST /tools/${server}__${servers[server].read}/call`, { arguments: {} })
    const notes: string[] = servers[server].notesIn(result.structuredContent)
    const lost = acknowledged.filter((note) => !notes.includes(note))
    const foreign = notes.filter((note) => !note.startsWith(`${user}/`))
    expect({ user, server, lost, foreign }).toEqual({ user, server, lost: [], foreign: [] })
  })

/** Makes the fault while users write. `repair` runs once they all have written again. */
async function survive(what: string, fault: () => Promise<unknown>, repair?: () => Promise<unknown>) {
  const [startedAt, load] = [performance.now(), new AbortController()]
  const writers = Array.from({ length: callsAtOnce }, async (_, lane) => {
    const own = accounts.filter((_account, index) => index % callsAtOnce === lane)
    for (let at = 0; own.length > 0 && !load.signal.aborted; at += 1) {
      await write(own[at % own.length])
      await sleep(100)
    }
  })
  await sleep(500)
  await fault().finally(() => load.abort())
  await Promise.all(writers)
  await writeAll()
  await repair?.()
  await expectEveryWrite()
  const count = accounts.reduce((sum, { acknowledged }) => sum + acknowledged.length, 0)
  console.log(`${what}: ${count} acknowledged writes so far, ${Math.round((performance.now() - startedAt) / 1000)} s`)
}

/** Takes the node that holds the most volumes out of the entries. */
async function takeBusiest(): Promise<LocalNode> {
  const { volumes } = await persist('admin', 'GET /volumes?user=*&limit=1000')
  const countOf = ({ id }) => volumes.filter(({ node }) => node === id).length
  const [busiest] = [...entries].toSorted((a, b) => countOf(b) - countOf(a))
  entries.delete(busiest)
  return busiest
}

const serversWhen = (condition) =>
  Promise.all(names.map((name) => persist('admin', `GET /servers/${name}`, undefined, condition)))
const servingOn = (count: number) =>
  serversWhen(({ replicas, updating }) => !updating && replicas.filter(({ isServing }) => isServing).length === count)

async function takeBack(node: LocalNode) {
  await servingOn(3)
  entries.add(node)
}

it('keeps the writes of each user through every fault', { timeout: scaled(3_300_000) }, async () => {
  entries = new Set(cluster.nodes)
  registry.publishInstalled(memory, repositoryRoot)
  for (const name of names) {
    const keys = { volume: { home: true, per: 'principal' }, rollout: { healthyMs: 0 }, state: 'unknown' }
    await persist('admin', 'POST /servers', { name, ...servers[name].entry(), ...keys })
  }
  await servingOn(3)
  await writeAll()

  for (const kill of ['a kill', 'a second kill']) {
    const node = await takeBusiest()
    await survive(
      kill,
      () => node.kill('SIGKILL'),
      () => node.restart().then(() => takeBack(node)),
    )
  }

  for (const freeze of ['a freeze', 'a second freeze']) {
    const node = await takeBusiest()
    await survive(
      freeze,
      () => node.kill('SIGSTOP'),
      () => node.kill('SIGCONT').then(() => takeBack(node)),
    )
  }

  const drained = await takeBusiest()
  const drain = `/nodes/${drained.id}/drain`
  await survive(
    'a drain',
    () => persist('admin', `POST ${drain}`, {}).then(() => servingOn(2)),
    () => persist('admin', `DELETE ${drain}`).then(() => takeBack(drained)),
  )

  await survive('an update', async () => {
    for (const name of names) await persist('admin', `PATCH /servers/${name}`, { env: { VERSION: '2' } })
    await serversWhen(
      ({ definition, rollout, updating }) => definition.env?.VERSION && rollout.status === 'complete' && !updating,
    )
  })

  const [lost, [joiner]] = [await takeBusiest(), cluster.joiners]
  await survive(
    'a lost disk',
    () => lost.kill('SIGKILL').then(() => rmSync(lost.dataDir, { recursive: true, maxRetries: 5 })),
    async () => {
      await persist('admin', `DELETE /nodes/${lost.id}`)
      await joinThrough(joiner, [...entries], (await persist('admin', 'POST /tokens', {})).token)
      await takeBack(joiner)
    },
  )

  const [file, dir] = [path.join(scratch, 'backup'), path.join(scratch, 'restored')]
  const snapshot = (...args: string[]) => quorateWith({ QUORATE_API_KEY: keyOf('admin') }, 'snapshot', ...args)
  expect(await snapshot('save', file)).toMatchObject({ code: 0 })
  expect(await snapshot('restore', file, '--data-dir', `${dir}/n1/data`, '--node-id', 'n1')).toMatchObject({ code: 0 })
  await Promise.all([...entries].map((node) => node.kill('SIGKILL')))
  const secret = { QUORATE_CLUSTER_SECRET_FILE: `${cluster.dir}/secret` }
  const restored = await startLocalCluster({ nodes: 1, dir, env: { ...env, ...secret }, config })
  onTestFinished(async () => {
    await restored.stop()
  })
  entries = new Set(restored.nodes)
  await survive('a restore', () => servingOn(1))
})
