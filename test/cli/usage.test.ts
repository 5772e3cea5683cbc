import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { afterAll, beforeAll, beforeEach, describe, expect, it, onTestFinished } from 'vitest'
import { waitFor } from '../wait.ts'
import { argumentsOf } from './command-tree.ts'
import { FakeNode, refuse, runAgainst } from './fake-node.ts'

const node = new FakeNode()
let url = ''
const run = (line: string) => runAgainst(url, argumentsOf(line))
beforeAll(async () => void (url = await node.open()))
afterAll(() => node.close())
beforeEach(() => {
  node.answers.clear()
  node.seen.length = 0
  node.answers.set('GET /v1/whoami', { body: { authentication: false, operations: [] } })
  node.answers.set('GET /v1/servers', { body: { servers: [{ name: 'sql' }, { name: 'files' }] } })
})

describe('server add', () => {
  it.each([
    ['web localhost:9000/mcp', 'write http://localhost:9000/mcp'],
    ['web 10.0.0.7:9000', 'write http://10.0.0.7:9000'],
    ['web [::1]:9000/sse', 'write http://[::1]:9000/sse'],
    ['web search:8080/mcp', 'write http://search:8080/mcp'],
    ['web mcp.example.org/v1/mcp?key=hidden', 'write https://mcp.example.org/v1/mcp?...'],
    ['web mcp.example.com', 'write https://mcp.example.com'],
    ['web http:/localhost:9000', 'must start with http:// or https://'],
    ['web https//example.org', 'must start with http:// or https://'],
    ['web --url http://127.0.0.1:1/mcp', '--url names the Quorate node'],
    ['https://example.org/mcp', 'name is missing; write: server add NAME URL'],
    ['-- npx -y pkg', 'write: server add NAME -- npx -y ...'],
    ['m npx -y pkg', 'put -- before the command: server add m -- npx -y ...'],
    ['m node server.js --port=1', 'to pass it to node'],
    ['m @scope/pkg', 'write: -- npx -y @scope/pkg'],
    ['m "npx -y pkg"', 'remove the quotes'],
    ['m --replcas 2 -- npx pkg', 'Did you mean --replicas?'],
  ])('names the mistake in: %s', async (line, message) => {
    expect(await run(`server add ${line}`)).toMatchObject({ code: 2, stderr: expect.stringContaining(message) })
    expect(node.seen).toEqual([])
  })

  it.each([
    ['docker run -e A=1 image', true],
    ['-e A=1 -- docker run -e B=1 image', false],
    ['node server.js -e A=1', false],
  ])('warns if it takes an option from the middle of a command: %s', async (line, warns) => {
    node.answers.set('POST /v1/servers', { body: { warnings: [], defaults: [] } })
    const { code, stderr } = await run(`server add m --no-wait ${line}`)
    expect([code, stderr.includes('warning: Quorate takes -e; to pass it to docker')]).toEqual([0, warns])
  })

  it.each(['server.py', 'bin/mcp', './a.org/mcp', '/opt/My Tools/server', 'httpd', 'python3.12'])(
    'takes %s for a command',
    async (command) => {
      node.answers.set('POST /v1/servers', { body: { warnings: [], defaults: [] } })
      expect(await run(`server add m --no-wait '${command}'`)).toMatchObject({ code: 0 })
      expect(JSON.parse(node.seen.find(({ method }) => method === 'POST').body)).toMatchObject({ command })
    },
  )
})

it('lists the tools of one server, and fails for an unknown server', async () => {
  const tools = ['sql', 'files'].map((server) => ({ name: `${server}__read`, server, definition: {} }))
  node.answers.set('GET /v1/tools', { body: { tools } })
  node.answers.set('GET /v1/servers/sqll', refuse(404, 'not-found'))
  expect((await run('tool list --server sql')).stdout).toBe('sql__read\tsql\t-\n')
  expect(JSON.parse((await run('tool list --server files --json')).stdout)).toEqual({ tools: [tools[1]] })
  expect(await run('tool list --server sqll')).toMatchObject({ code: 3, stdout: '' })
})

it('status --watch prints each change, and outlasts an outage', async () => {
  const status = (leader: string) => ({ body: { leader, members: [] } })
  node.answers.set('GET /v1/status', [status('n1'), refuse(503, 'overloaded'), status('n2')])
  const [stop, out] = [new AbortController(), { stdout: '', stderr: '' }]
  const watching = runAgainst(url, ['status', '--watch', '--json'], { interrupt: stop.signal, out })
  await waitFor('the new leader', () => out.stdout.includes('n2'), 30_000)
  stop.abort()
  expect(await watching).toMatchObject({ code: 0, stderr: 'message of overloaded; trying again\n' })
  expect(out.stdout.match(/"leader":"n\d"/g)).toEqual(['"leader":"n1"', '"leader":"n2"'])
})

it('config validate and show take the file as an argument', async () => {
  const dir = mkdtempSync(path.join(tmpdir(), 'quorate-config-'))
  onTestFinished(() => rmSync(dir, { recursive: true }))
  const file = path.join(dir, 'node.yaml')
  writeFileSync(file, 'log: { level: warn }')
  expect((await run(`config validate ${file}`)).stderr).toContain(`${file} is valid`)
  expect((await run(`config show ${file}`)).stdout).toContain('log.level\twarn')
  expect(await run(`config validate ${file} --config other.yaml`)).toMatchObject({ code: 2 })
})

describe("the beginning of a run's id", () => {
  const ids = ['019b0000-b000-7000-8000-000000000000', '019b0000-a000-7000-8000-000000000000', '019a']
  const listed = (from: number) => ({
    body: { runs: ids.slice(from).map((id) => ({ id, workflow: 'w', status: 'failed' })) },
  })

  it('names the one run that starts with it', async () => {
    node.answers.set('GET /v1/runs', listed(1))
    node.answers.set(`DELETE /v1/runs/${ids[1]}`, { body: {} })
    expect(await run('run delete 019b0000-a')).toMatchObject({ code: 0 })
    expect(node.seen.at(-1)).toMatchObject({ method: 'DELETE', url: `/v1/runs/${ids[1]}` })
  })

  it('changes nothing if several runs do', async () => {
    node.answers.set('GET /v1/runs', listed(0))
    expect(await run('run cancel 019b0000')).toMatchObject({
      code: 2,
      stderr: expect.stringContaining(`${ids[1]}  w  failed`),
    })
    expect(node.seen.map(({ method }) => method)).toEqual(['GET'])
  })
})
