/** Real nodes in network namespaces, with nftables between them. The server runs only on n3. */
import { execFileSync } from 'node:child_process'
import { cpSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { afterEach, beforeEach, expect, it } from 'vitest'
import { LocalNode } from '../../scripts/lib/local-cluster.ts'
import { builtCli } from '../../scripts/lib/node-process.ts'
import { callTool, UnreliableServers, untilHealthy } from '../../scripts/lib/unreliable-servers.ts'
import { recordDuration } from '../durations.ts'
import { tryCli } from '../e2e/built-cli.ts'
import { getJson, putUntilDone, request } from '../e2e/http-json.ts'
import { waitFor } from '../wait.ts'
import { Network } from './kube/network.ts'

let dir: string
let network: Network
let servers: UnreliableServers
const hosts = []

beforeEach(() => {
  dir = mkdtempSync(path.join(tmpdir(), 'quorate-firewall-'))
  network = new Network(path.join(dir, 'hosts'))
  servers = new UnreliableServers()
})

afterEach(() => {
  for (const host of hosts.splice(0)) {
    host.endNow()
    host.close()
  }
  network.close()
  servers.stop()
  if (process.env['KEEP_PODS_DIR'] !== '1') rmSync(dir, { recursive: true, force: true, maxRetries: 5 })
})

/** A node that is not started yet. */
async function addHost(id: string, { name = id, cluster = {}, consensus = {}, pod = null, peers = hosts } = {}) {
  pod ??= await network.attach(name)
  const [configFile, dataDir, logFile, tokenFile] = ['yaml', 'data', 'log', 'token'].map((end) =>
    path.join(dir, `${name}.${end}`),
  )
  const join = peers.map(({ ip }) => `${ip}:6271`)
  const belongs =
    'bootstrapExpect' in cluster ? { secret: 'the secret of the cluster behind a firewall' } : { tokenFile }
  const config = {
    cluster: { ...cluster, ...belongs, join },
    consensus,
    node: { id, dataDir, labels: { name: id } },
    listen: { http: `${pod.ip}:6270`, peer: `${pod.ip}:6271`, raft: `${pod.ip}:6272` },
    alerts: { rules: { link_down: { forMs: 2000 } } },
    mcpServers: { s: { ...servers.stdio(), isolation: 'shared', placement: { where: { name: 'n3' } } } },
  }
  writeFileSync(configFile, JSON.stringify(config))
  const plan = { id, url: `http://${pod.ip}:6270`, configFile, dataDir, logFile, tokenFile, fronts: [] }
  const wrapper = [...pod.enter, 'sh', '-c', 'exec "$@" --insecure', 'sh']
  const host = Object.assign(
    new LocalNode(plan, { cli: builtCli, env: {}, nodeArgs: [], wrapper, detached: false }),
    pod,
  )
  hosts.push(host)
  return host
}

const founder = { cluster: { bootstrapExpect: 3 } }
const post = (node, route, body = {}) =>
  request(`${node.url}/v1${route}`, { method: 'POST', body: JSON.stringify(body) })
const statusOf = (node) => getJson(`${node.url}/v1/status`)
const logOf = (node) => readFileSync(node.logFile, 'utf8')
const until = (what, probe) => waitFor(what, probe, 90_000, 200)
const untilCallWorks = (node) =>
  until(`a call through ${node.id}`, async () => (await callTool(node, 's__write')).status === 200)

async function startThree({ leader = 'n1', consensus = {} } = {}) {
  const peers = await Promise.all(['n1', 'n2', 'n3'].map((id) => network.attach(id)))
  for (const [at, pod] of peers.entries()) await addHost(`n${at + 1}`, { ...founder, consensus, pod, peers })
  await Promise.all(hosts.map((host) => host.restart()))
  await untilHealthy(hosts[1], 's', 1)
  await until(`${leader} to lead`, async () => {
    await post(hosts[0], '/raft/transfer', { to: leader, forward: true })
    return (await statusOf(hosts[0])).leader === leader
  })
  return [...hosts]
}

/** Each of the two treats the other's packets so. Returns a function that removes the rules. */
function block(a, b, rule: string): () => void {
  const nft = ({ enter: [program, ...args] }, input) => execFileSync(program, [...args, 'nft', '-f', '-'], { input })
  const table = ({ ip }) =>
    `table ip cut {\n chain input {\n type filter hook input priority 0\n tcp flags rst accept\n ip saddr ${ip} ${rule}\n }\n}\n`
  nft(a, table(b))
  nft(b, table(a))
  return () => [a, b].forEach((host) => nft(host, 'delete table ip cut\n'))
}

it.each([
  ['drop', ['peer', 'Raft']],
  ['meta l4proto tcp reject with tcp reset', ['peer', 'Raft']],
  ['tcp dport 6271 reject', ['peer']],
])('routes around the rule "%s", says so everywhere, and returns without a failed call', async (rule, ports) => {
  const [n1, n2, n3] = await startThree()
  const definition = JSON.stringify({ steps: { work: { tool: 's__write' } } })
  await request(`${n1.url}/v1/workflows/w`, { method: 'PUT', body: definition })
  const unblock = block(n2, n3, rule)
  const cutAt = performance.now()
  await untilCallWorks(n2)
  recordDuration(performance.now() - cutAt, 10_000)
  const { body: run } = await post(n2, '/workflows/w/runs')
  await until('the run', async () => (await getJson(`${n2.url}/v1/runs/${String(run.id)}`)).status === 'succeeded')

  const lines = ports.map((port) => `n2 cannot reach n3 on its ${port} port; n1 relays`).sort()
  const viewAt = async (node) => {
    const { links, alerts, autopilot } = await statusOf(node)
    const shown = [links, alerts.filter((alert) => alert.rule.endsWith('_down'))]
    return [...shown.map((list) => list.map(({ message }) => message).sort()), autopilot?.failureTolerance]
  }
  for (const node of hosts)
    await expect.poll(() => viewAt(node)).toEqual([lines, lines, ports.includes('Raft') ? 0 : 1])
  expect((await tryCli(['status', '--url', n1.url])).stdout).toContain(`link\t${lines[0]}`)

  const calls = [callTool(n2, 's__write', { id: 'held', gate: 'direct' }, { timeoutMs: 120_000 })]
  unblock()
  await until('direct links', async () => {
    calls.push(callTool(n2, 's__write', { id: `call-${calls.length}` }))
    return (await statusOf(n2)).links.length === 0
  })
  servers.openGate('direct')
  expect((await Promise.all(calls)).filter(({ status }) => status !== 200)).toEqual([])
  expect(servers.executions('call-')).toHaveLength(calls.length - 1)
  for (const node of hosts) await expect.poll(() => viewAt(node)).toEqual([[], [], 1])
})

it('sends a snapshot through the relay, whose heartbeats go on', async () => {
  const [n1, n2, n3] = await startThree({ leader: 'n3', consensus: { logBytesMax: 16 * 2 ** 20 } })
  await n2.kill('SIGKILL')
  block(n2, n3, 'drop')
  for (let key = 0; key < 160; key += 1) await putUntilDone(`${n3.url}/v1/kv/${key}`, 'x'.repeat(200_000))
  const { term, leader } = await statusOf(n1)
  await n2.restart()
  expect(logOf(n2)).toMatch(/snapshot-(?:received|installed)/)
  expect([leader, await statusOf(n1)]).toMatchObject(['n3', { term, leader }])
})

it('stops only the copy of a voter whose original keeps pausing', async () => {
  const [n1, , n3] = await startThree()
  const { pid } = await callTool(n3, 's__write')
  const copy = await addHost('n3', { ...founder, name: 'copy' })
  await n3.kill('SIGSTOP')
  cpSync(n3.dataDir, copy.dataDir, { recursive: true })
  const started = copy.restart().catch(() => undefined)
  do {
    await n3.kill('SIGSTOP')
    await sleep(1700)
    await n3.kill('SIGCONT')
    await sleep(500)
  } while (copy.isRunning && n3.isRunning)
  await started
  expect([copy.exitCode, n3.exitCode]).toEqual([1, null])
  expect(logOf(copy)).toMatch(/node replace n3/)
  // A refused process stops after 8 s at the latest.
  await sleep(9000)
  expect(n3.isRunning).toBe(true)
  await untilCallWorks(n1)
  expect((await callTool(n1, 's__write')).pid).toBe(pid)
  expect((await putUntilDone(`${n3.url}/v1/kv/still`, 'here')).status).toBe(200)
})

it('lets the founder and its successor leave, and the successor stays gone', async () => {
  const n1 = await addHost('n1', { cluster: { bootstrapExpect: 1 } })
  await n1.restart()
  const handOver = async (voter, id) => {
    const next = await addHost(id)
    await next.join((await post(voter, '/tokens')).body.token)
    await expect
      .poll(async () => (await post(voter, `/nodes/${voter.id}/leave`)).body.error?.message)
      .toContain(`raft promote ${id}`)
    expect(await tryCli(['raft', 'promote', id, '--url', voter.url])).toMatchObject({ code: 0 })
    expect((await post(voter, `/nodes/${voter.id}/leave`)).status).toBe(200)
    await until(`${voter.id} to leave`, () => !voter.isRunning)
    return next
  }
  const n2 = await handOver(n1, 'n2')
  await handOver(n2, 'n4')
  await expect(n2.restart()).rejects.toThrow(/was removed from the cluster/)
})
