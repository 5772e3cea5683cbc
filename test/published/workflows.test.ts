/**
 * The workflows of examples/workflows against the published servers that they name. The tracker and the model are
 * stand-ins.
 */
import { execFileSync } from 'node:child_process'
import { once } from 'node:events'
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, realpathSync, rmSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:http'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { sign } from '@octokit/webhooks-methods'
import { afterAll, expect, it, onTestFinished } from 'vitest'
import { parse } from 'yaml'
import { startLocalCluster } from '../../scripts/lib/local-cluster.ts'
import { api, waitForRun } from '../../scripts/lib/workflow-api.ts'
import { call } from '../e2e/server-api.ts'
import { says, startModelEndpoint } from '../features/clients/query/model-endpoint.ts'
import { waitFor } from '../wait.ts'
import { fetched } from './registries.ts'

const repository = path.resolve(import.meta.dirname, '../..')
const folder = realpathSync(mkdtempSync(`${tmpdir()}/q-`))
const patienceMs = 240_000
const python = (environment, program, ...args) => ({
  command: `${fetched}/workflows/${environment}/bin/${program}`,
  args,
  // The server for Git needs version 2.42, and Debian 12 has 2.39.
  env: { PATH: `${fetched}/conda/bin:${process.env['PATH']}` },
  startTimeoutMs: patienceMs,
})
const fs = {
  command: process.execPath,
  args: [`${repository}/node_modules/@modelcontextprotocol/server-filesystem/dist/index.js`, folder],
}

afterAll(() => rmSync(folder, { recursive: true, force: true }))

async function startWith(name, options) {
  const cluster = await startLocalCluster({ nodes: 1, ...options })
  onTestFinished(async () => {
    await cluster.stop()
  })
  const [node] = cluster.nodes
  const isListed = async (server) =>
    JSON.stringify(await api(node, 'GET /v1/tools').catch(() => null)).includes(`"${server}__`)
  for (const server of Object.keys(options.servers))
    await waitFor(`the tools of ${server}`, () => isListed(server), patienceMs, 1000)
  const definition = parse(
    readFileSync(`${repository}/examples/workflows/${name}.yaml`, 'utf8').replace('/srv/checkout', `${folder}/repo`),
  )
  expect((await api(node, `PUT /v1/workflows/${name}`, definition)).warnings).toEqual([])
  return { cluster, node, start: (inputs) => api(node, `POST /v1/workflows/${name}/runs`, { inputs }) }
}

async function ended(node, id) {
  await waitForRun(node, id, ({ finishedAt }) => finishedAt, patienceMs)
  return api(node, `GET /v1/runs/${id}`)
}

async function expectWaiting(node, id) {
  const run = await waitForRun(node, id, ({ status, finishedAt }) => finishedAt ?? status === 'waiting', patienceMs)
  expect([run.status, ...Object.values(run.steps).flatMap(({ error }) => error ?? [])]).toEqual(['waiting'])
}

it('goes from a signed webhook to a commit of notes for 120 commits while the leader is killed', async () => {
  const repo = `${folder}/repo`
  const history = 'for n in $(seq 120); do git commit -q --allow-empty -m "Change $n"; done'
  execFileSync(
    'sh',
    ['-ec', `git init -q repo; cd repo; git config user.name a; git config user.email a@b.test; ${history}`],
    { cwd: folder },
  )
  const model = await startModelEndpoint()
  onTestFinished(model.close)
  const config = { llm: { baseUrl: model.baseUrl, model: 'scripted' } }
  const servers = { fs, git: python('main', 'mcp-server-git') }
  const { cluster } = await startWith('release-notes', { nodes: 3, config, servers })
  const { secret } = await api(cluster.nodes[0], 'POST /v1/workflows/release-notes/webhook-secret')
  const leader = cluster.node((await api(cluster.nodes[0], 'GET /v1/status')).leader)
  const node = cluster.nodes.find((each) => each !== leader)
  // The leader dies while the model works.
  const killed = () => leader.kill('SIGKILL').then(() => says('Many things changed.'))
  model.script(killed, says('```json\n{"changes": ["Faster"]}\n```'))
  const body = JSON.stringify({ ref: 'refs/tags/v1', created: true })
  const request = { method: 'POST', body, headers: { 'x-hub-signature-256': await sign(secret, body) } }
  const deliver = async ({ url }) => (await fetch(`${url}/v1/hooks/release-notes`, request)).json()
  const { id } = await deliver(leader)
  await expectWaiting(node, id)
  expect(await deliver(node)).toEqual({ id, repeated: true })
  await api(node, `POST /v1/runs/${id}/approve`)
  expect((await ended(node, id)).error).toBeUndefined()
  expect(model.requests[0].body.messages[1].content.match(/^Change \d+$/gm)).toHaveLength(120)
  expect(execFileSync('git', ['show', 'HEAD:NOTES.md'], { cwd: repo }).toString()).toContain('\n- Faster\n')
  expect(execFileSync('git', ['rev-list', '--count', 'HEAD'], { cwd: repo }).toString()).toBe('121\n')
})

it('files 28 invoices while two wait for a decision', async () => {
  for (const name of ['inbox', 'done']) mkdirSync(`${folder}/${name}`)
  for (let number = 10; number < 40; number++) {
    const table = `<table><tr><th>Item</th><th>Amount</th></tr><tr><td>Work</td><td>${number < 12 ? 2000 : 10}</td></tr></table>`
    writeFileSync(`${folder}/inbox/R&D #${number}.html`, `<html><body><h1>Invoice</h1>${table}</body></html>`)
  }
  const { node, start } = await startWith('invoices', { servers: { fs, docs: python('markitdown', 'markitdown-mcp') } })
  const { id } = await start({ folder })
  await expectWaiting(node, id)
  expect(readdirSync(`${folder}/done`)).toHaveLength(28)
  await api(node, `POST /v1/runs/${id}/approve`, { step: 'each[0].review' })
  await api(node, `POST /v1/runs/${id}/reject`, { step: 'each[1].review' })
  expect((await ended(node, id)).outputs).toEqual({ total: 2280, left: ['R&D #11.html'] })
})

it('syncs 12 pages of tickets although its node is killed', async () => {
  const tickets = Array.from({ length: 230 }, (_, id) => ({ id, title: `Can't log in (${id})` }))
  const requested = []
  const tracker = createServer((request, response) => {
    const page = Number(request.url.split('=')[1] ?? 1)
    // The node is killed during the sixth request.
    if (requested.push(page) === 6) return
    response.writeHead(200, { 'content-type': 'application/json' })
    response.end(
      JSON.stringify({ tickets: tickets.slice(20 * (page - 1), 20 * page), next: page < 12 ? page + 1 : null }),
    )
  })
  await once(tracker.listen(0, '127.0.0.1'), 'listening')
  onTestFinished(() => tracker.close().closeAllConnections())
  const servers = {
    web: python('main', 'mcp-server-fetch', '--allow-private-ips', '--ignore-robots-txt'),
    db: python('sqlite', 'mcp-server-sqlite', '--db-path', `${folder}/tickets.db`),
    excel: python('main', 'excel-mcp-server', 'stdio', '--allow-dir', folder),
  }
  const { node, start } = await startWith('ticket-sync', { servers })
  const book = `${folder}/tickets.xlsx`
  await call(node, 'db__create_table', { query: 'CREATE TABLE tickets (id PRIMARY KEY, title)' })
  await call(node, 'excel__create_workbook', { path: book })
  const { id } = await start({ url: `http://127.0.0.1:${tracker.address().port}/tickets`, book })
  expect(
    (await waitForRun(node, id, (run) => run.finishedAt ?? requested.length === 6, patienceMs)).error,
  ).toBeUndefined()
  await node.kill('SIGKILL')
  await node.restart()
  const { error, outputs, steps } = await ended(node, id)
  expect([error, outputs, requested]).toEqual([undefined, { tickets: 230 }, [1, 2, 3, 4, 5, 6, 6, 7, 8, 9, 10, 11, 12]])
  expect(JSON.stringify(steps.sheet.output)).toContain('B230')
  const { body } = await call(node, 'db__read_query', {
    query: "SELECT count(*) AS n FROM tickets WHERE title LIKE 'Can''t%'",
  })
  expect(body.result.content[0].text).toBe("[{'n': 230}]")
})
