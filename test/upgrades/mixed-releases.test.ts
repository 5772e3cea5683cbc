import { randomUUID } from 'node:crypto'
import { execFile } from 'node:child_process'
import { cp, mkdir, readFile, rename, rm, writeFile } from 'node:fs/promises'
import path from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { promisify } from 'node:util'
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest'
import { inlineServer } from '../../scripts/lib/inline-server.ts'
import { startLocalCluster } from '../../scripts/lib/local-cluster.ts'
import type { LocalCluster, LocalNode } from '../../scripts/lib/local-cluster.ts'
import { builtCli } from '../../scripts/lib/node-process.ts'
import { lastRelease as release, releasedBuild } from '../../scripts/lib/released-build.ts'
import { checkInterval } from '../../src/state/machine/checks.ts'
import { served } from '../fixtures/releases/level-3.ts'
import { batch, deliver, review, runWhen } from '../fixtures/releases/level-7.ts'
import { addPinnedServers, pinnedServers, poll, poller, startShop } from '../fixtures/releases/level-8.ts'
import { addBank, repeatedEffects, runUntil, startBank, startPayroll } from '../fixtures/releases/level-9.ts'
import { waitFor } from '../wait.ts'
import { getJson, request } from '../e2e/http-json.ts'
import { connectClient, fixture } from '../e2e/mcp-client.ts'
import { fillLog, lostWrites, WriteLoad } from '../e2e/write-load.ts'
import { api, hostsOf } from '../e2e/server-api.ts'
import { supportedFeatureLevel } from '../../src/model/cluster/feature-level.ts'
import { execCli } from '../e2e/built-cli.ts'

// A cluster of the last release is upgraded node by node while clients write keys and call a tool.
let cluster: LocalCluster
let releasedCli: string
let uploads: string[]
const deadlineMs = 120_000

const logOf = (node: LocalNode) => readFile(node.logFile, 'utf8')
const statusAt = (node: LocalNode) => getJson(`${node.url}/v1/upgrade`)
const bodyAt = (at: LocalNode) => async (route: string, body?: object) => (await api(at, route, body)).body
const quorate = (node: LocalNode, ...args: string[]) => execCli([...args, '--url', node.url])

async function hold(node: LocalNode, featureLevelMax: number) {
  const file = path.join(node.dataDir, '../cluster.yaml')
  const config = JSON.parse(await readFile(file, 'utf8')) as { cluster: object }
  await writeFile(file, JSON.stringify({ ...config, cluster: { ...config.cluster, featureLevelMax } }))
}

/** Uses one session through all nodes in turn, as a client behind a load balancer does. */
async function startCalls() {
  const client = await connectClient(cluster.node('n3').mcpUrl)
  const headers = {
    'mcp-session-id': client.transport?.sessionId ?? '',
    'content-type': 'application/json',
    accept: 'application/json, text/event-stream',
  }
  await waitFor('the tool', async () => (await client.listTools()).tools.length > 0, deadlineMs)
  await client.close()
  const calls = { done: 0, failures: [] as string[], away: null as LocalNode | null, isRunning: true }
  const loop = async () => {
    for (let id = 100; calls.isRunning; id += 1) {
      const node = cluster.node(`n${(id % 3) + 1}`)
      if (node === calls.away) continue
      const params = { name: 'echo__echo', arguments: { text: `echo ${id}` } }
      const body = JSON.stringify({ jsonrpc: '2.0', id, method: 'tools/call', params })
      const text = await fetch(node.mcpUrl, { method: 'POST', headers, body })
        .then((response) => response.text())
        .catch(String)
      if (text.includes(`"echo ${id}"`)) calls.done += 1
      else if (node !== calls.away) calls.failures.push(`${node.id}: ${text}`)
      await sleep(10)
    }
  }
  return { calls, ended: loop() }
}

async function prepareLevel2(node: LocalNode) {
  const definition = {
    name: 'relay',
    steps: { say: { tool: 'extra__echo', arguments: { text: '${{ inputs.text }}' } } },
  }
  expect(
    (await api(node, 'POST /servers', { name: 'extra', command: process.execPath, args: [fixture('echo')] })).status,
  ).toBe(201)
  await hostsOf(node, 'extra', 3)
  expect((await api(node, 'PUT /workflows/relay', definition)).status).toBeLessThan(300)
}

/**
 * Changes a registered server, runs a workflow whose values are blobs, and repeats a call with an idempotency key
 * through every node.
 */
async function useLevel2(node: LocalNode) {
  const text = randomUUID().repeat(4000)
  expect((await api(node, 'PATCH /servers/extra', { env: { CHANGED_BY: node.id } })).status).toBe(200)
  const { body: run } = await api(node, 'POST /workflows/relay/runs', { inputs: { text } })
  const statusOf = async () => (await api(node, `GET /runs/${run.id}?values=false`)).body.status
  await waitFor('the run to end', async () => !['queued', 'running', 'waiting'].includes(await statusOf()), deadlineMs)
  expect(await statusOf()).toBe('succeeded')
  const keyed = { arguments: { text }, idempotencyKey: randomUUID() }
  for (const each of cluster.nodes) {
    expect(JSON.stringify((await api(each, `GET /runs/${run.id}/steps/say`)).body)).toContain(text)
    expect(JSON.stringify((await api(each, 'POST /tools/echo__echo/call', keyed)).body)).toContain(text)
  }
}

/** Uploads a server's code through one node, and calls the server through all of them. */
async function useLevel4(node: LocalNode, cli: string) {
  const name = `upload-${randomUUID().slice(0, 8)}`
  const folder = path.join(cluster.dir, name)
  await mkdir(folder)
  await writeFile(path.join(folder, 'main.cjs'), inlineServer({ name: `() => '${name}'` }).args[1])
  const add = [
    'server',
    'add',
    name,
    '--stateless',
    '--url',
    node.url,
    '--upload',
    folder,
    '--',
    process.execPath,
    'main.cjs',
  ]
  await promisify(execFile)(process.execPath, [cli, ...add])
  uploads.push(name)
  for (const each of cluster.nodes)
    for (const server of uploads) {
      const answer = async () => (await api(each, `POST /tools/${server}__name/call`, { arguments: {} })).body
      await waitFor(server, async () => (await answer()).result?.content[0].text === server, deadlineMs)
    }
}

/** Adds a server with a process for each user through one node, and calls it through all of them. */
async function useLevel5(node: LocalNode) {
  const name = `diary-${randomUUID().slice(0, 8)}`
  const counter = inlineServer({ count: `() => (globalThis.calls = (globalThis.calls ?? 0) + 1)` })
  const keys = { isolation: 'principal', lostState: 'fail', placement: { users: 'spread' } }
  expect((await api(node, 'POST /servers', { name, ...counter, ...keys })).status).toBe(201)
  for (const each of cluster.nodes) await hostsOf(each, name, 3)
  for (const [calls, each] of cluster.nodes.entries()) {
    const { body } = await api(each, `POST /tools/${name}__count/call`, { arguments: {} })
    expect(body).toMatchObject({ result: { content: [{ text: String(calls + 1) }] } })
  }
}

/** Applies and prunes a stored policy with one build's CLI, through a node that may run the other build. */
async function useLevel6(node: LocalNode, cli: string) {
  const name = `rule-${randomUUID().slice(0, 8)}`
  const file = path.join(cluster.dir, 'team.json')
  await writeFile(file, JSON.stringify({ policies: [{ name, tools: ['absent__*'], deny: 'closed' }] }))
  await promisify(execFile)(process.execPath, [cli, 'apply', file, '--prune', '--yes', '--url', node.url])
  for (const each of cluster.nodes) {
    expect((await api(each, 'GET /settings')).body.stored.policies).toMatchObject([{ name }])
    expect((await api(each, 'GET /managed')).body.objects).toMatchObject([{ name, prunable: true }])
  }
}

/** Starts a run with a block through a webhook. Returns a function that finishes the run through any node. */
async function startLevel7(node: LocalNode) {
  const names = [randomUUID(), randomUUID()]
  const { steps, outputs } = structuredClone(batch)
  steps.each.steps.add.tool = 'echo__echo'
  steps.each.outputs = 'steps.add.output.arguments.text'
  await api(node, 'PUT /workflows/hooked', { webhook: { verify: 'token', inputs: { names } }, steps, outputs })
  const { secret } = await bodyAt(node)('POST /workflows/hooked/webhook-secret', {})
  const { id } = await deliver(node, secret, names[0])
  for (const each of cluster.nodes) expect(await deliver(each, secret, names[0])).toEqual({ id, repeated: true })
  await runWhen(bodyAt(node), id, 'waiting')
  return async (at: LocalNode) => expect((await review(bodyAt(at), id, 'approve')).outputs).toEqual({ added: names })
}

/**
 * Pins an MCP server and two APIs, and lets a poller fail on one item. Returns a function that polls through any node,
 * and checks the pins, the memory, the record and the stored call through all of them.
 */
async function prepareLevel8(node: LocalNode) {
  const shop = await startShop()
  onTestFinished(shop.close)
  await addPinnedServers(bodyAt(node), shop)
  await api(node, 'PUT /workflows/poller', poller)
  const ids = ['bad']
  const failed = await poll(bodyAt(node), ids, 'failed')
  return async (at: LocalNode) => {
    for (const each of cluster.nodes) await expectPinned(each)
    ids.push(randomUUID())
    const succeeded = await poll(bodyAt(at), ids)
    expect(shop.orders).toEqual(ids)
    for (const read of cluster.nodes.map(bodyAt)) {
      expect((await read('GET /workflows/poller/memory')).values).toEqual({ polls: ids.length - 1 })
      const { record } = await read('GET /workflows/poller')
      expect(record).toMatchObject({ lastSuccess: { run: succeeded.id }, lastFailure: { run: failed.id } })
      expect((await read('GET /calls?server=bare&outcome=error')).calls).toMatchObject([{ run: failed.id }])
    }
  }
}

/**
 * Adds an API. Returns a function that fails a payment and terminates a run through any node, and checks the recorded
 * effects and the route through all of them.
 */
async function prepareLevel9(node: LocalNode) {
  const bank = await startBank()
  onTestFinished(bank.close)
  await addBank(bodyAt(node), bank)
  const failed: string[] = []
  return async (at: LocalNode) => {
    for (const each of cluster.nodes) await hostsOf(each, 'bank', 3)
    failed.push(await runUntil(bodyAt(at), 'transfer', { id: randomUUID(), status: 502 }, 'failed'))
    await api(at, `POST /runs/${await startPayroll(bodyAt(at), randomUUID())}/terminate`, {})
    for (const read of cluster.nodes.map(bodyAt)) {
      for (const id of failed) expect(await repeatedEffects(read, id)).toEqual(['possible'])
      expect((await read('GET /workflows/payroll/memory')).keys).toBe(failed.length)
      const { calls } = await read(`GET /calls?server=bank&run=${failed.at(-1)}`)
      expect(calls).toMatchObject([{ attempts: [{ reason: expect.any(String) }] }])
    }
  }
}

/** Every node runs a replica, so the diff covers the tools that each build lists. */
async function expectPinned(node: LocalNode) {
  for (const [name, { tools, tool, ...call }] of Object.entries(pinnedServers)) {
    await hostsOf(node, name, 3)
    const diff = await bodyAt(node)(`GET /servers/${name}/pins`)
    expect(diff).toMatchObject({ pinned: tools, changes: [], unreachable: [] })
    expect(await served(bodyAt(node), `${name}__${tool}`, call)).toContain('open')
  }
  expect(await logOf(node)).not.toContain('tools-unapproved')
}

describe(`a cluster of ${release.version}`, () => {
  beforeAll(async () => {
    uploads = []
    releasedCli = (await releasedBuild(release)).cli
    cluster = await startLocalCluster({
      nodes: 3,
      joiners: 1,
      cli: releasedCli,
      // n3 runs no replica, so its calls cross between the two builds.
      servers: { echo: { command: process.execPath, args: [fixture('echo')], placement: { where: { echo: 'yes' } } } },
      labels: { n1: { echo: 'yes' }, n2: { echo: 'yes' } },
      config: {
        registry: { allowCommands: true },
        node: { drainTimeoutMs: 3000 },
        consensus: { snapshotEntries: 500 },
      },
    })
  }, 600_000)

  afterAll(() => cluster.stop())

  it(
    'loses no key and no session through an upgrade, a rollback, a hold and the raise',
    { timeout: 600_000 },
    async () => {
      const [n1, n2, n3] = cluster.nodes as [LocalNode, LocalNode, LocalNode]
      const writes = new WriteLoad(cluster.nodes, 'load')
      const { calls, ended } = await startCalls()
      const progress = (keys = writes.acknowledged.size + 50, done = calls.done + 12) =>
        waitFor(
          () => `the load to continue: ${calls.failures[0]}`,
          () => writes.acknowledged.size > keys && calls.done > done,
          deadlineMs,
        )
      const replace = async (node: LocalNode, cli: string, whileStopped = async () => {}) => {
        calls.away = node
        await writes.without(node, () =>
          node
            .kill('SIGTERM')
            .then(whileStopped)
            .then(() => node.restart(cli)),
        )
        calls.away = null
        await progress()
      }
      writes.start()
      try {
        await progress()
        await prepareLevel2(n2)
        const finishEarlierRun = await startLevel7(n2)
        const useLevel8 = await prepareLevel8(n2)
        await useLevel8(n1)
        const useLevel9 = await prepareLevel9(n2)
        await useLevel9(n1)
        await replace(n1, builtCli)
        // Both builds apply commands of level 2 that either has proposed.
        for (const node of [n1, n2]) await useLevel2(node)
        await useLevel4(n2, releasedCli).then(() => useLevel4(n1, builtCli))
        for (const node of [n2, n1]) await useLevel5(node)
        await useLevel6(n2, builtCli).then(() => useLevel6(n1, releasedCli))
        await startLevel7(n1).then((finish) => finish(n2))
        await startLevel7(n2).then((finish) => finish(n1))
        for (const node of [n1, n2]) await useLevel8(node)
        for (const node of [n1, n2]) await useLevel9(node)
        expect(await statusAt(n1)).toMatchObject({ featureLevel: release.featureLevel, nextSteps: ['upgrade n2, n3'] })
        await expect(quorate(n1, 'upgrade', 'finalize')).rejects.toThrow('upgrade n2, n3')
        // Both builds pass a digest check, and the new one writes snapshots that the release then has to read.
        await fillLog(n2, checkInterval)
        await waitFor(
          'all three digests to agree',
          async () => {
            const { stateCheck } = await getJson(`${n1.url}/v1/status`)
            return (stateCheck as { agreed: string[] }).agreed.length === 3
          },
          deadlineMs,
        )
        await replace(n3, builtCli, () => hold(n3, release.featureLevel))
        await replace(n2, builtCli)
        expect(await statusAt(n1)).toMatchObject({
          featureLevel: release.featureLevel,
          nodes: [{}, { state: 'ready' }, { state: 'held' }],
        })
        await replace(n1, releasedCli)
        await useLevel8(n1)
        await useLevel9(n1)
        await replace(n1, builtCli, () => cp(n1.dataDir, `${n1.dataDir}-before`, { recursive: true }))
        await quorate(n2, 'upgrade', 'finalize')
        await useLevel2(n3)
        await useLevel4(n3, builtCli)
        await useLevel5(n3)
        await useLevel6(n3, builtCli).then(() => useLevel6(n3, releasedCli))
        await finishEarlierRun(n3)
        // A start at the new level generates the APIs' tools again.
        await replace(n2, builtCli)
        await useLevel8(n2)
        await useLevel9(n2)
        await progress()
      } finally {
        calls.isRunning = false
        await Promise.all([writes.stop(), ended])
      }
      expect([...writes.failures, ...calls.failures]).toEqual([])
      for (const node of cluster.nodes) {
        expect(await lostWrites(node, writes.acknowledged)).toEqual([])
        expect(await statusAt(node)).toMatchObject({ featureLevel: supportedFeatureLevel })
        expect((await logOf(node)).match(/.*(state-di|command-malformed|frame-rejected|frame-malformed).*/g)).toBeNull()
      }
    },
  )

  it('then refuses the release as a joiner, without using up the token', async () => {
    const [joiner] = cluster.joiners as [LocalNode]
    const { body } = await request(`${cluster.node('n2').url}/v1/tokens`, { method: 'POST', body: '{}' })
    await expect(joiner.join(String(body['token']))).rejects.toThrow('upgrade Quorate on n4')
    await joiner.restart(builtCli)
    expect(await statusAt(joiner)).toMatchObject({ featureLevel: supportedFeatureLevel })
  })

  it('then stops a downgraded member, with upgraded data or with older data', async () => {
    const n1 = cluster.node('n1')
    const peers = [...cluster.nodes, ...cluster.joiners].filter((node) => node !== n1)
    await n1.kill('SIGTERM')
    // Its own data must stop it. A peer's refusal could come before it has replayed its log.
    for (const peer of peers) await peer.kill('SIGSTOP')
    try {
      await expect(n1.restart(releasedCli)).rejects.toThrow(`feature level ${supportedFeatureLevel}`)
    } finally {
      for (const peer of peers) await peer.kill('SIGCONT')
    }
    await n1.restart(builtCli)
    await n1.kill('SIGTERM')
    await rm(n1.dataDir, { recursive: true })
    await rename(`${n1.dataDir}-before`, n1.dataDir)
    await expect(n1.restart(releasedCli)).rejects.toThrow(/n1 ended[^]*upgrade Quorate on n1/)
  })
})
