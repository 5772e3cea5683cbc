/**
 * Saves the README's picture: the dashboard's overview of three local nodes, after a minute of calls to four servers.
 */
import { randomBytes } from 'node:crypto'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { waitFor } from '../test/wait.ts'
import { launchChromium } from './lib/chromium.ts'
import type { ServerPlan } from './lib/cluster-plan.ts'
import { startLocalCluster } from './lib/local-cluster.ts'
import { repositoryRoot } from './lib/node-process.ts'

const picture = 'docs/images/dashboard.png'
/** The overview's figures cover the last minute. */
const trafficMs = 70_000
const key = randomBytes(32).toString('hex')
const dir = await mkdtemp(path.join(tmpdir(), 'quorate-screenshot-'))

const demo = (name: string): string => path.join(repositoryRoot, `dist/demo/${name}.js`)
const published = (name: string): string =>
  path.join(repositoryRoot, `node_modules/@modelcontextprotocol/server-${name}/dist/index.js`)
const server = (replicas: number, ...args: string[]): ServerPlan => ({
  command: process.execPath,
  args,
  placement: { replicas },
})

const servers = {
  everything: server(3, published('everything')),
  files: server(1, demo('files'), path.join(dir, 'files')),
  memory: { ...server(1, published('memory')), env: { MEMORY_FILE_PATH: path.join(dir, 'memory.jsonl') } },
  sql: server(2, demo('sql')),
}
const calls = {
  everything__echo: { message: 'hello' },
  files__read: { path: 'README.md' },
  memory__read_graph: {},
  sql__query: { sql: 'SELECT name, price FROM products' },
}

async function call(url: string, tool: string, args: object): Promise<void> {
  const response = await fetch(`${url}/v1/tools/${tool}/call`, {
    method: 'POST',
    headers: { authorization: `Bearer ${key}`, 'content-type': 'application/json' },
    body: JSON.stringify({ arguments: args }),
  })
  const body = await response.text()
  if (!response.ok) throw new Error(`${tool} failed: ${body}`)
}

async function untilReady(url: string): Promise<void> {
  const isReady = async (): Promise<boolean> => {
    const response = await fetch(`${url}/v1/servers`, { headers: { authorization: `Bearer ${key}` } })
    const list = (await response.json()) as { servers?: { status: string }[] }
    return list.servers?.filter(({ status }) => status === 'ready').length === Object.keys(servers).length
  }
  await waitFor('the servers to start', isReady, 120_000)
}

/** Calls each tool in turn, at a rate that rises and falls. */
async function keepCalling(url: string, signal: AbortSignal): Promise<void> {
  while (!signal.aborted)
    for (const [tool, args] of Object.entries(calls)) {
      await call(url, tool, args)
      await sleep(120 + 50 * Math.sin(Date.now() / 8000))
    }
}

async function photograph(url: string): Promise<void> {
  const browser = await launchChromium()
  try {
    const viewport = { width: 1360, height: 800 }
    const page = await browser.newPage({ viewport, reducedMotion: 'reduce' })
    await page.goto(url)
    await page.getByLabel('API key or token').fill(key)
    await page.keyboard.press('Enter')
    await page.getByRole('group', { name: 'Calls', exact: true }).waitFor()
    await sleep(trafficMs)
    await page.screenshot({ path: path.join(repositoryRoot, picture) })
  } finally {
    await browser.close()
  }
}

const auth = { apiKeys: [{ name: 'admin', key, roles: ['admin'] }] }
const cluster = await startLocalCluster({ nodes: 3, dir, servers, config: { auth } })
const done = new AbortController()
try {
  await Promise.all(cluster.nodes.map(({ url }) => untilReady(url)))
  await Promise.all([
    ...cluster.nodes.map(({ url }) => keepCalling(url, done.signal)),
    photograph(cluster.node('n1').url).finally(() => done.abort()),
  ])
  console.log(`saved ${picture}`)
} finally {
  done.abort()
  await cluster.stop()
  await rm(dir, { recursive: true, force: true })
}
