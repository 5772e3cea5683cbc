/**
 * Follows the guides on servers, access and workflows on one real node, and checks the output that they show. The steps
 * run in order, as a reader would take the guides. A stand-in replaces the hosted server, and a bundle `npm install`.
 */
import { execFile } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:http'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { text } from 'node:stream/consumers'
import { promisify } from 'node:util'
import { buildSync } from 'esbuild'
import { afterAll, beforeAll, expect, it } from 'vitest'
import { startLocalCluster, type LocalCluster } from '../../../scripts/lib/local-cluster.ts'
import { builtCli, repositoryRoot } from '../../../scripts/lib/node-process.ts'
import { expectShown, guideExample, guideSteps, type GuideStep } from '../../guide-output.ts'
import { waitFor } from '../../wait.ts'

const add = 'docs/servers/add.md'
const updates = 'docs/servers/updates.md'
const write = 'docs/workflows/write.md'
const runs = 'docs/workflows/runs.md'
const errors = 'docs/workflows/errors-and-rollback.md'

const folder = mkdtempSync(path.join(tmpdir(), 'quorate-guides-'))
const key = 'admin-key-for-the-tests-of-the-guides-0123456789'
/** The guides show three nodes. */
const varying = [/n\d:ready(?: n\d:ready)*/, /\bn\d\b/]
/** The CLI prints the headings of tables only on a terminal. */
const asTerminal = 'data:text/javascript,process.stdout.isTTY = true'
let cluster: LocalCluster

const token = 'token-of-the-hosted-server'
const answers = {
  initialize: {
    protocolVersion: '2025-06-18',
    capabilities: { tools: {} },
    serverInfo: { name: 'search', version: '1' },
  },
  'tools/list': { tools: [{ name: 'query', inputSchema: { type: 'object' } }] },
  ping: {},
}
const hosted = createServer((request, response) => void answerAsHosted(request, response))

async function answerAsHosted(request, response) {
  if (request.headers.authorization !== `Bearer ${token}`) return response.writeHead(401).end()
  if (request.method !== 'POST') return response.writeHead(405).end()
  const { id, method } = JSON.parse(await text(request))
  if (id === undefined) return response.writeHead(202).end()
  const answer = method in answers ? { result: answers[method] } : { error: { code: -32601, message: 'unknown' } }
  return response
    .writeHead(200, { 'content-type': 'application/json' })
    .end(JSON.stringify({ jsonrpc: '2.0', id, ...answer }))
}

const save = (name: string, content: string) => writeFileSync(path.join(folder, name), content)

/** Runs the commands in a shell that remembers `$RUN`. Only those of a step that shows a failure may fail. */
async function follow({ commands, shown = '' }: GuideStep, { fails = false } = {}): Promise<void> {
  const script = [
    `quorate() { node --import '${asTerminal}' "$CLI" "$@"; }`,
    'exec 2>&1; RUN=$(cat run); trap \'echo "$RUN" > run\' EXIT',
    commands.replace('https://mcp.example.org/mcp', `http://127.0.0.1:${hosted.address().port}/mcp`),
  ].join('\n')
  const PATH = `${path.dirname(process.execPath)}:${process.env['PATH']}`
  const env = {
    PATH,
    HOME: folder,
    CLI: builtCli,
    NO_COLOR: '1',
    QUORATE_URL: cluster.nodes[0].url,
    QUORATE_API_KEY: key,
  }
  const { stdout, code = 0 } = await promisify(execFile)('bash', ['-ec', script], { cwd: folder, env }).catch(
    (error) => error,
  )
  expect(code !== 0, `${commands}${stdout}`).toBe(fails)
  expectShown(stdout.replaceAll(/(?:node )?\S*dist\/cli\/main\.js/g, 'quorate'), shown, varying)
}

async function expectSteps(page: string, heading: string, count: number): Promise<void> {
  const steps = guideSteps(page, heading)
  expect(steps).toHaveLength(count)
  for (const step of steps) await follow(step)
}

/** A reader looks again until the run has got there. */
async function followUntilShown(step: GuideStep): Promise<void> {
  await expect.poll(() => follow(step), { timeout: 30_000 }).toBeUndefined()
}

async function areServersReady(): Promise<boolean> {
  const response = await fetch(`${cluster.nodes[0].url}/v1/servers`, { headers: { authorization: `Bearer ${key}` } })
  const { servers } = await response.json()
  return servers.filter(({ status, tools }) => status === 'ready' && tools > 0).length === 2
}

beforeAll(async () => {
  const demo = (name: string, file: string) => ({
    command: process.execPath,
    args: [path.join(repositoryRoot, `dist/demo/${name}.js`), path.join(folder, file)],
  })
  save('run', '')
  await once(hosted.listen(0, '127.0.0.1'), 'listening')
  cluster = await startLocalCluster({
    nodes: 1,
    servers: { files: demo('files', 'files'), sql: demo('sql', 'shop.db') },
    config: { auth: { apiKeys: [{ name: 'dev-admin', key, roles: ['admin'] }] }, registry: { allowCommands: true } },
  })
  // A node is ready before its servers are, and the guides assume that those have listed their tools.
  await waitFor('the example servers', areServersReady, 30_000)
}, 60_000)
afterAll(async () => {
  await cluster?.stop()
  hosted.close().closeAllConnections()
  rmSync(folder, { recursive: true })
})

it('a reader follows the guides on servers, workflows and access', { timeout: 600_000 }, async () => {
  await expectHostedServer()
  await expectOwnServer()
  await expectUpdateAndRollback()
  await expectWorkflow()
  await expectRun()
  await expectRetryAndRollback()
  await expectAllowedTools()
  await expectDeniedCall()
})

/** Adds a hosted server. */
async function expectHostedServer() {
  save('token.txt', token)
  await expectSteps(add, 'Add a hosted server', 2)
}

/** Adds a server of your own, and shows why another does not start. */
async function expectOwnServer() {
  const [install, upload, call, ...rest] = guideSteps(add, 'Add your own server')
  expect([install.commands.split(' ')[0], rest]).toEqual(['npm', []])
  buildSync({
    stdin: { contents: guideExample(add, 'Add your own server', 'js'), resolveDir: repositoryRoot },
    outfile: path.join(folder, 'greeter/main.mjs'),
    bundle: true,
    platform: 'node',
    format: 'esm',
  })
  await follow(upload)
  await follow(call)
  await follow(guideSteps(add, 'When a server fails')[0], { fails: true })
}

/** Updates a server, and rolls it back. */
async function expectUpdateAndRollback() {
  for (const step of guideSteps(updates, 'Change a server').slice(0, 3)) await follow(step)
  await follow(guideSteps(updates, 'When a rollout fails')[0], { fails: true })
  await expectSteps(updates, 'Go back to the previous version', 2)
}

/** Writes a workflow. */
async function expectWorkflow() {
  const heading = 'Write and run your first workflow'
  save('report.yaml', guideExample(write, heading, 'yaml'))
  await expectSteps(write, heading, 4)
}

/** Starts and follows a run. */
async function expectRun() {
  const [start, show, step, approve, ...rest] = guideSteps(runs, 'Start a run and follow it')
  expect(rest).toEqual([])
  await follow(start)
  await followUntilShown(show)
  await follow(step)
  await follow(approve)
  await expectSteps(runs, 'Find a run', 1)
  await expectSteps(runs, 'Find out where the time went', 1)
}

/** Retries a failed run, and rolls one back. */
async function expectRetryAndRollback() {
  const [start, show, repair, retry, ...rest] = guideSteps(errors, 'Retry a run')
  expect(rest).toEqual([])
  await follow(start)
  await followUntilShown(show)
  await follow(repair)
  await follow(retry)
  await follow(guideSteps(errors, 'Rollback')[0], { fails: true })
}

/** Allows only certain tools. */
async function expectAllowedTools() {
  const [page, heading] = ['docs/security/roles.md', 'Allow only certain tools']
  save('roles.yaml', guideExample(page, heading, 'yaml'))
  const [apply, create, list, refused, ...rest] = guideSteps(page, heading)
  expect(rest).toEqual([])
  for (const step of [apply, create, list]) await follow(step)
  await follow(refused, { fails: true })
}

/** Denies a call. */
async function expectDeniedCall() {
  const [page, heading] = ['docs/security/policies-and-approvals.md', 'Deny a call']
  save('policies.yaml', guideExample(page, heading, 'yaml'))
  await expectSteps(page, heading, 2)
}
