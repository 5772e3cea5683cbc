/**
 * Grows a cluster of real processes, places servers, sends writes and calls through every node, and kills the leader.
 */
import assert from 'node:assert/strict'
import path from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { waitFor } from '../../../test/wait.ts'
import { startLocalCluster, type LocalCluster, type LocalNode } from '../../lib/local-cluster.ts'
import { cpuMs, residentBytes } from '../../lib/processes.ts'
import { median, quantile } from '../../lib/table.ts'
import { api } from '../../lib/workflow-api.ts'

type Figures = Record<string, number>
type Nodes = readonly LocalNode[]

const founders = 3
const joinsAtOnce = 4
const replicas = 2
const clientsPerNode = 4
const deadlineMs = 60_000
const echo = { command: process.execPath, args: [path.resolve(import.meta.dirname, '../../../test/fixtures/echo.mjs')] }

export async function measureReal(size: number, seconds: number): Promise<Figures> {
  const startedAt = performance.now()
  const config = { registry: { allowCommands: true } }
  const cluster = await startLocalCluster({ nodes: founders, joiners: size - founders, config })
  try {
    const nodes = await grow(cluster)
    const formedMs = performance.now() - startedAt
    // Enough servers to give every node a replica.
    const servers = Array.from({ length: Math.ceil(size / replicas) }, (_, at) => `echo${at}`)
    const written: string[] = []
    const write = async (node: LocalNode, count: number): Promise<void> => {
      await request(node, `PUT /kv/scale-${count}`, 'x'.repeat(256))
      written.push(`scale-${count}`)
    }
    const call = (node: LocalNode, count: number): Promise<void> => callEcho(node, servers[count % servers.length])
    return {
      'start to all members alive on all (ms)': formedMs,
      ...(await place(nodes, servers)),
      ...(await idle(nodes, seconds)),
      ...(await load('writes', { nodes, seconds, send: write })),
      ...(await load('calls', { nodes, seconds, send: call })),
      ...(await killLeader(nodes, servers)),
      'acknowledged writes found on every survivor': await verify(nodes, written),
    }
  } finally {
    // A graceful stop would wait for replicas to move to nodes that are stopping too.
    await Promise.all([...cluster.nodes, ...cluster.joiners].map((node) => node.kill('SIGKILL')))
    await cluster.stop()
  }
}

async function grow(cluster: LocalCluster): Promise<Nodes> {
  for (let at = 0; at < cluster.joiners.length; at += joinsAtOnce) {
    const token = await tokenFor(cluster, joinsAtOnce)
    await Promise.all(cluster.joiners.slice(at, at + joinsAtOnce).map((node) => node.join(token)))
  }
  const nodes = [...cluster.nodes, ...cluster.joiners]
  await onAll(nodes, async (node) => assert.equal((await membersThatAre('alive', node)).length, nodes.length))
  return nodes
}

async function place(nodes: Nodes, servers: readonly string[]): Promise<Figures> {
  const startedAt = performance.now()
  await Promise.all(
    servers.map((name) =>
      request(nodes[0], 'POST /servers', { name, ...echo, isolation: 'auto', placement: { replicas } }),
    ),
  )
  const hosts = await retry(() => hostsOf(servers, nodes))
  const readyMs = performance.now() - startedAt
  await onAll(nodes, (node) => Promise.all(servers.map((server) => callEcho(node, server))))
  return {
    'replicas placed': hosts.length,
    'nodes with a replica': new Set(hosts).size,
    'registration to all replicas ready (ms)': readyMs,
  }
}

async function idle(nodes: Nodes, seconds: number): Promise<Figures> {
  const leader = await leaderOf(nodes)
  const before = nodes.map(({ pid }) => cpuMs(pid) ?? NaN)
  await sleep(seconds * 1000)
  const percent = nodes.map(({ pid }, at) => ((cpuMs(pid) ?? NaN) - (before[at] ?? NaN)) / seconds / 10)
  return {
    'idle CPU, leader (% of a core)': percent[nodes.indexOf(leader)] ?? NaN,
    'idle CPU, median node (% of a core)': median(percent),
    'idle RSS, median node (MiB)': median(nodes.map(({ pid }) => (residentBytes(pid) ?? NaN) / 2 ** 20)),
  }
}

async function load(
  name: string,
  { nodes, seconds, send }: { nodes: Nodes; seconds: number; send: (node: LocalNode, count: number) => Promise<void> },
): Promise<Figures> {
  const latencies: number[] = []
  let count = 0
  let failed = 0
  const startedAt = performance.now()
  const client = async (node: LocalNode): Promise<void> => {
    for (let sentAt = performance.now(); sentAt < startedAt + seconds * 1000; sentAt = performance.now()) {
      try {
        await send(node, (count += 1))
        latencies.push(performance.now() - sentAt)
      } catch (error) {
        if ((failed += 1) === 1) console.error(String(error))
      }
    }
  }
  await Promise.all(nodes.flatMap((node) => Array.from({ length: clientsPerNode }, () => client(node))))
  assert(latencies.length > 0, `all ${name} failed`)
  if (failed > 0) process.exitCode = 1
  return {
    [`${name} per second, ${clientsPerNode} clients per node, no warm-up`]:
      (latencies.length * 1000) / (performance.now() - startedAt),
    [`${name}, p50 (ms)`]: median(latencies),
    [`${name}, p99 (ms)`]: quantile(latencies, 0.99),
    [`${name} failed`]: failed,
  }
}

async function killLeader(nodes: Nodes, servers: readonly string[]): Promise<Figures> {
  const leader = await leaderOf(nodes)
  const survivors = nodes.filter((node) => node !== leader)
  const hosts = await retry(() => hostsOf(servers, nodes))
  const killed = leader.kill('SIGKILL')
  const killedAt = performance.now()
  await killed
  const elapsed = (): number => performance.now() - killedAt
  const [writeMs, replacedMs, deadMs] = await Promise.all([
    retry(() => request(survivors.at(-1), 'PUT /kv/after-kill', true)).then(elapsed),
    retry(() => hostsOf(servers, survivors)).then(elapsed),
    onAll(survivors, async (node) =>
      assert((await membersThatAre('dead', node)).includes(leader.id), 'the leader is not dead yet'),
    ).then(elapsed),
  ])
  await onAll(survivors, (node) => Promise.all(servers.map((server) => callEcho(node, server))))
  return {
    'leader killed: first write (ms)': writeMs,
    'leader killed: replicas lost': hosts.filter((id) => id === leader.id).length,
    'leader killed: replicas replaced (ms)': replacedMs,
    'leader killed: dead on all (ms)': deadMs,
  }
}

async function verify(nodes: Nodes, written: readonly string[]): Promise<number> {
  const survivors = nodes.filter(({ isRunning }) => isRunning)
  assert.equal(survivors.length, nodes.length - 1, 'a node stopped by itself')
  for (const node of survivors) {
    const missing = new Set(written)
    for (let after: string | null = 'scale-'; after !== null;) {
      const route: string = `GET /kv?prefix=scale-&limit=500&after=${after}`
      const page = await retry(() => request<{ entries: { key: string }[]; next?: string }>(node, route))
      for (const { key } of page.entries) missing.delete(key)
      after = page.next ?? null
    }
    assert.equal(missing.size, 0, `${node.id} lacks ${missing.size} acknowledged writes`)
  }
  return written.length
}

/** The node of each ready replica. Throws unless every server has all of its replicas on `nodes`. */
async function hostsOf(servers: readonly string[], nodes: Nodes): Promise<string[]> {
  const hosts: string[] = []
  for (const name of servers) {
    const server = await request<{ replicas: { node: string; status: string }[] }>(nodes[0], `GET /servers/${name}`)
    const ready = server.replicas.filter(
      ({ node, status }) => status === 'ready' && nodes.some(({ id }) => id === node),
    )
    assert.equal(ready.length, replicas, `${name} has ${ready.length} ready replicas`)
    hosts.push(...ready.map(({ node }) => node))
  }
  return hosts
}

async function callEcho(node: LocalNode, server: string | undefined): Promise<void> {
  const route = `POST /tools/${server}__echo/call`
  const { result } = await request<{ result: { content: { text: string }[] } }>(node, route, {
    arguments: { text: node.id },
  })
  assert.equal(result.content[0]?.text, node.id)
}

async function membersThatAre(wanted: string, node: LocalNode): Promise<string[]> {
  const { members } = await request<{ members: { id: string; status: string }[] }>(node, 'GET /members')
  return members.filter(({ status }) => status === wanted).map(({ id }) => id)
}

function leaderOf(nodes: Nodes): Promise<LocalNode> {
  return retry(async () => {
    const { leader } = await request<{ leader: string | null }>(nodes[0], 'GET /status')
    return nodes.find(({ id }) => id === leader) ?? assert.fail('there is no leader')
  })
}

/** Polls one node at a time, to leave the CPU to the cluster. */
async function onAll(nodes: Nodes, check: (node: LocalNode) => Promise<unknown>): Promise<void> {
  for (const node of nodes) await retry(() => check(node).then(() => true))
}

function retry<T>(attempt: () => Promise<T>): Promise<T> {
  let failure: unknown
  const probe = (): Promise<T | null> =>
    attempt().catch((error: unknown) => {
      failure = error
      return sleep(40, null)
    })
  return waitFor<T>(() => `the cluster to converge: ${String(failure)}`, probe, deadlineMs)
}

async function request<T>(node: LocalNode | undefined, route: string, body?: unknown): Promise<T> {
  assert(node !== undefined, 'there is no node to ask')
  const [method = 'GET', url] = route.split(' ')
  const content = body !== undefined && { body: JSON.stringify(body), headers: { 'content-type': 'application/json' } }
  const response = await fetch(`${node.url}/v1${url}`, { method, signal: AbortSignal.timeout(deadlineMs), ...content })
  if (!response.ok) throw new Error(`${route} on ${node.id}: ${response.status} ${await response.text()}`)
  return (await response.json()) as T
}

async function tokenFor(cluster: LocalCluster, uses: number): Promise<string> {
  return (await api<{ token: string }>(cluster.node('n1'), 'POST /v1/tokens', { uses })).token
}
