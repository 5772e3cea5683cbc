/** Calls enter through n1 and run on n2. */
import { execFile, spawn } from 'node:child_process'
import { promisify } from 'node:util'
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest'
import { startLocalCluster } from '../../../scripts/lib/local-cluster.ts'
import { openClient } from '../../library/helpers.ts'
import { waitFor } from '../../wait.ts'
import { fixture } from '../server-api.ts'
import { runAgainst } from '../../cli/fake-node.ts'

const keyOf = (name) => `key-of-${name}-0123456789`
const holders = { admin: 'admin', ops: 'operator', viewer: 'viewer', ada: 'client', cy: 'client', bob: 'narrow' }
let cluster, n1, n2

async function send(who, route, body?, node = n1) {
  const [method, path] = route.split(' ')
  const headers = { 'content-type': 'application/json', authorization: `Bearer ${keyOf(who)}` }
  const response = await fetch(node.url + path, { method, headers, body: JSON.stringify(body) })
  const text = await response.text()
  return { status: response.status, text, body: JSON.parse(text) }
}

const say = (who, args, node = n1) => send(who, 'POST /v1/tools/a__say/call', { arguments: args }, node)
const untilServing = () => waitFor('the server', async () => (await say('admin', { text: 'ready' })).status === 200)
const command = (who, args) => [
  process.execPath,
  ['dist/cli/main.js', ...args, '--url', n2.url],
  { env: { ...process.env, QUORATE_API_KEY: keyOf(who) } },
]
const cli = (who, ...args) => promisify(execFile)(...command(who, args))
const latest = async (who, query = '') =>
  (await send(who, `GET /v1/calls?limit=1&${query}`, undefined, n2)).body.calls[0]
const withPayloads = (who, id) =>
  waitFor('the payloads', async () => {
    const { body } = await send(who, `GET /v1/calls/${id}`)
    return body.arguments && body
  })

function follow(...args) {
  const child = spawn(...command('ops', args))
  onTestFinished(() => void child.kill())
  let output = ''
  for (const stream of [child.stdout, child.stderr]) stream.on('data', (chunk) => (output += chunk))
  return (text) =>
    waitFor(
      () => `"${text}" in ${output}`,
      () => output.includes(text) && output,
    )
}

beforeAll(async () => {
  const apiKeys = Object.entries(holders).map(([name, role]) => ({ name, key: keyOf(name), roles: [role] }))
  const a = {
    ...fixture('indiscreet'),
    env: { PASSWORD: 'planted-password' },
    publicValues: ['PASSWORD'],
    placement: { where: { node: 'n2' } },
  }
  const auth = { apiKeys, roles: { narrow: { tools: ['a__*'], operations: ['node.*'] } } }
  cluster = await startLocalCluster({ nodes: 2, servers: { a }, config: { auth, calls: { payloads: true } } })
  ;[n1, n2] = cluster.nodes
  await untilServing()
}, 120_000)

afterAll(() => cluster?.stop())

it("finds why an MCP client's call failed with one command, through another node", async () => {
  const { client } = await openClient(`${n1.url}/mcp`, { user: keyOf('cy') })
  await client.callTool({ name: 'a__say', arguments: { failure: 'ENOENT: notes.txt\nwith $SECRET' } })
  await client.callTool({ name: 'a__say', arguments: { text: 'fine' } })
  const [, id, ...columns] = (await cli('ops', 'call', 'list', '--outcome', 'failed', '--principal', 'key:cy')).stdout
    .trimEnd()
    .split('\t')
  expect(columns).toEqual([
    'key:cy',
    'a__say',
    'n2',
    'error',
    expect.any(String),
    expect.stringMatching(/^ENOENT: notes.txt.+\[redacted\]$/),
    '-',
    expect.stringMatching(/^\S+ \d/),
    'n1',
  ])
  expect((await cli('cy', 'call', 'show', id)).stdout).toContain('attempt 1\tn2: error')

  expect(await latest('viewer', 'outcome=error')).toMatchObject({ id, error: null, isRestricted: true })
  expect((await send('viewer', `GET /v1/calls/${id}`)).text).not.toContain('notes.txt')
  expect((await send('bob', `GET /v1/calls/${id}`)).status).toBe(404)
  expect(await latest('bob')).toBeUndefined()
  await say('bob', { error: 'mine' })
  expect(await latest('bob')).toMatchObject({ error: 'mine', code: '-32000' })
})

it("masks the server's secrets in the record of a successful result, also a public value", async () => {
  expect((await say('ada', { text: 'it is $SECRET' })).text).toContain('planted-password')
  const shown = await withPayloads('ops', (await latest('ops')).id)
  expect(shown).toMatchObject({
    arguments: { isExact: true },
    result: { text: expect.stringContaining('it is [redacted]') },
  })
})

it('keeps no secret input of a run, and raises run_failed', async () => {
  const inputs = { type: 'object', properties: { pin: { type: 'string', writeOnly: true } } }
  const steps = { only: { tool: 'a__say', arguments: { failure: 'wrong ${{ inputs.pin }}' } } }
  await send('admin', 'PUT /v1/workflows/sealed', { inputs, steps })
  await send('admin', 'PUT /v1/workflows/plain', {
    steps: { only: { tool: 'a__say', arguments: { failure: 'open' } } },
  })
  const start = async (name, body) => (await send('ada', `POST /v1/workflows/${name}/runs?wait=true`, body)).body.id
  const run = await start('sealed', { inputs: { pin: 'four-five-six' } })
  const shown = await withPayloads('ops', (await latest('ops', `run=${run}`)).id)
  expect(shown).toMatchObject({ step: 'only', outcome: 'error', principal: 'key:ada' })
  expect(JSON.stringify(shown)).not.toContain('four-five-six')
  expect(await latest('ops', `run=${await start('plain', {})}`)).toMatchObject({ error: 'open' })

  const subjects = async () =>
    (await send('viewer', 'GET /v1/alerts?rule=run_failed')).body.alerts.map(({ subject }) => subject)
  await waitFor('both alerts', async () => (await subjects()).length === 2)
  await send('admin', 'PUT /v1/workflows/plain', { steps: { only: { tool: 'a__say' } } })
  await start('plain', {})
  await waitFor('the resolution', async () => String(await subjects()) === 'sealed')
})

it('watches calls and follows a log', async () => {
  const [watched, logged] = [follow('call', 'watch', '--outcome', 'failed'), follow('node', 'logs', 'n1', '--follow')]
  await Promise.all([watched('watching calls'), logged('node-started')])
  await say('ada', { text: 'filtered out' })
  await say('ada', { failure: 'seen live' })
  await send('admin', 'POST /v1/config/reload', {})
  expect((await watched('seen live')).match(/a__say/g)).toHaveLength(1)
  expect((await logged('config-reloaded')).match(/node-started/g)).toHaveLength(1)
})

it("shows a node's log only with operate, and without what servers print", async () => {
  await say('ada', { stderr: 'ada-private\n' })
  await waitFor('the line', async () => (await send('ops', 'GET /v1/servers/a/logs')).text.includes('ada-private'))
  const { text } = await send('ops', 'GET /v1/nodes/n2/logs?limit=1000')
  expect(text).toContain('upstream-process-started')
  expect(text).not.toContain('ada-private')
  for (const who of ['viewer', 'ada', 'bob']) expect((await send(who, 'GET /v1/nodes/n2/logs')).status, who).toBe(403)
  expect((await send('ops', 'GET /v1/nodes/n9/logs')).status).toBe(404)
})

it('tells a terminal where its call went, and keeps that in the record', async () => {
  const env = { QUORATE_API_KEY: keyOf('ada') }
  const call = (args, isTTY) =>
    runAgainst(n1.url, ['tool', 'call', 'a__say', '--args', JSON.stringify(args)], { env, isTTY })
  // With authentication, a user's calls stay on the replica of their first one.
  const route = 'n1 forwarded it to n2: principal affinity\n'
  await expect
    .poll(async () => (await call({ error: 'no' }, true)).stderr)
    .toContain('n1 chose n2: principal affinity\n')
  expect(await call({ text: 'hi' }, true)).toMatchObject({ code: 0, stderr: route })
  expect(await call({ text: 'hi' }, false)).toMatchObject({ code: 0, stderr: '' })
  expect((await cli('ada', 'call', 'show', (await latest('ada')).id)).stdout).toContain(`route 1\t${route}`)
  expect((await cli('ops', 'routing', 'show', 'a')).stderr).toContain('strategy: round_robin')
})

it('answers without a quorum, and names the node whose calls are missing', async () => {
  await say('ada', { text: 'before' }, n2)
  await n1.kill('SIGKILL')
  onTestFinished(async () => {
    await n1.restart()
    await untilServing()
  })
  const { stdout, stderr } = await cli('ops', 'call', 'list')
  expect(stdout).toContain('a__say')
  expect(stderr).toContain('node n1 did not answer')
  expect((await cli('ops', 'node', 'logs', '--match', 'NODE-STARTED')).stdout).toMatch(
    /^\S+ info +node-started node="n2".*\n$/,
  )
})
