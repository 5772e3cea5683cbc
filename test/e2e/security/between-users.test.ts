/** One node with several principals: ownership, what servers tell whom, audit records, and the drain. */
import { readdirSync, readFileSync, readlinkSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest'
import { startLocalCluster } from '../../../scripts/lib/local-cluster.ts'
import { says, startModelEndpoint } from '../../features/clients/query/model-endpoint.ts'
import { openClient } from '../../library/helpers.ts'
import { waitFor } from '../../wait.ts'
import { modernRequest } from '../modern-client.ts'
import { fixture } from '../server-api.ts'

const password = 'planted"pass/word'
const keyOf = (name) => `key-of-${name}-0123456789`
const roles = {
  runner: { tools: ['*'], operations: ['workflow.run', 'run.*', 'session.*'] },
  narrow: { resources: ['open://*'], rateLimit: { requests: 4, perMs: 600_000 } },
  toolsOnly: { tools: ['absent__*'] },
}
const holders = {
  admin: 'admin',
  ada: 'runner',
  bob: 'runner',
  old: 'narrow',
  new: 'narrow',
  web: 'narrow',
  blind: 'toolsOnly',
}
const apiKeys = Object.entries(holders).map(([name, role]) => ({ name, key: keyOf(name), roles: [role] }))
const declared = Object.values(import.meta.glob('../../../src/**/*operations.ts', { eager: true }))
  .flatMap((module) => Object.values(module))
  .filter((value) => typeof value?.path === 'string' && 'permission' in value)
  // The library exports some of them again.
  .filter((value, index, all) => all.indexOf(value) === index)
const model = await startModelEndpoint()
let cluster, node

const headersOf = (who) => ({ authorization: `Bearer ${keyOf(who)}` })

async function send(who, route, body?) {
  const [method, path] = route.split(' ')
  const headers = { 'content-type': 'application/json', ...headersOf(who) }
  const response = await fetch(node.url + path, { method, headers, body: JSON.stringify(body) })
  const text = await response.text()
  return { status: response.status, text, body: text.startsWith('{') ? JSON.parse(text) : null }
}

const connect = (who) => openClient(`${node.url}/mcp`, { user: keyOf(who) })
const records = async (query) => (await send('admin', `GET /v1/audit?${query}`)).body.records
const untilReady = () =>
  waitFor('the servers', async () => /a__say.*b__say.*c__say/.test((await send('admin', 'GET /v1/tools')).text))

beforeAll(async () => {
  const server = { ...fixture('indiscreet'), env: { PASSWORD: password } }
  cluster = await startLocalCluster({
    nodes: 1,
    servers: { a: server, b: server, c: server },
    config: {
      auth: { apiKeys, roles },
      audit: { onFailure: 'block' },
      llm: { baseUrl: model.baseUrl, model: 'test' },
    },
  })
  ;[node] = cluster.nodes
  await untilReady()
}, 90_000)

afterAll(async () => {
  model.close()
  await cluster?.stop()
})

describe('ownership', () => {
  const kinds = { '/v1/runs': 'run', '/v1/sessions': 'session' }

  it('is declared by every operation of the node under the path of an owned kind', async () => {
    const { paths } = (await send('admin', 'GET /v1/openapi.json')).body
    const routes = Object.entries(paths).flatMap(([path, methods]) =>
      Object.keys(methods).map((method) => ({ path, method: method.toUpperCase() })),
    )
    const checked = routes.filter(({ path }) => path.split('/', 3).join('/') in kinds)
    expect(checked.length).toBeGreaterThanOrEqual(16)
    for (const { path, method } of checked) {
      // It creates a run, and reaches no existing one.
      if (`${method} ${path}` === 'POST /v1/runs') continue
      const operation = declared.find((each) => each.path === path && each.method === method)
      // A public operation has no principal, and must check a signature instead.
      if (operation?.permission === 'public') continue
      const owned = { kind: kinds[path.split('/', 3).join('/')], field: /\{(\w+)\}/.exec(path)?.[1] }
      expect(operation?.owned, `${method} ${path}`).toEqual(owned)
    }
  })

  it("hides a principal's runs and sessions from every such operation of another", async () => {
    await send('admin', 'PUT /v1/workflows/gated', { name: 'gated', steps: { gate: { approval: { message: 'Go?' } } } })
    const run = (await send('ada', 'POST /v1/workflows/gated/runs?wait=true', {})).body.id
    const ids = { run, session: (await connect('ada')).transport.sessionId }
    const samples = { step: 'gate', outcome: 'failed', server: 'a', name: 'file', expression: 'inputs' }
    const operations = declared.filter(({ owned }) => owned?.kind in ids)
    expect(operations.length).toBeGreaterThanOrEqual(16)
    for (const { name, path, owned } of operations.filter((each) => each.owned.field === undefined)) {
      const lists = await Promise.all(['ada', 'admin', 'bob'].map((who) => send(who, `GET ${path}`)))
      const shown = lists.map(({ status, text }) => `${status} ${text.includes(ids[owned.kind])}`)
      expect(shown, name).toEqual(['200 true', '200 true', '200 false'])
    }
    for (const { name, method, path, input, owned } of operations.filter((each) => each.owned.field !== undefined)) {
      const ask = (who, id) => {
        const inBody = Object.entries(samples).filter(([field]) => field in input.shape && !path.includes(`{${field}}`))
        const filled = path.replaceAll(/\{(\w+)\}/g, (_, field) => (field === owned.field ? id : samples[field]))
        return send(who, `${method} ${filled}`, method === 'POST' ? Object.fromEntries(inBody) : undefined)
      }
      const id = ids[owned.kind]
      const answer = await ask('bob', id)
      expect(answer.status, name).toBe(404)
      expect(await records(`principal=key:bob&action=${name}`), name).toMatchObject([{ kind: 'denial' }])
      const absent = id.replace(/.$/, (last) => (last === '0' ? '1' : '0'))
      expect((await ask('bob', absent)).body.error.message).toBe(answer.body.error.message.replace(id, absent))
    }
    expect((await send('ada', `POST /v1/runs/${run}/approve`, { step: 'gate' })).status).toBe(200)
    expect((await send('ada', `DELETE /v1/sessions/${ids.session}`)).status).toBe(200)
  })
})

describe('a stdio server', () => {
  it("has its log messages about one principal's call delivered to no other, in either era", async () => {
    const [ada, bob] = [await connect('ada'), await connect('bob')]
    await ada.call('a__say', { log: 'mine' })
    expect(ada.received('message')).toMatchObject([{ data: 'mine' }])
    await expect(ada.call('a__say', { hang: true, log: 'about ada' }, { timeout: 500 })).rejects.toThrow('timed out')
    await bob.call('a__say')
    expect(bob.received('message')).toEqual([])
    const options = { headers: headersOf('bob'), meta: { 'io.modelcontextprotocol/logLevel': 'debug' } }
    const modern = await modernRequest(`${node.url}/mcp`, 'tools/call', { name: 'a__say', arguments: {} }, options)
    expect(modern.result).toHaveProperty('content')
    expect(JSON.stringify(modern)).not.toContain('about ada')
  })

  it('has its secret kept out of run history, logs and the data directory', async () => {
    const say = (input) => ({ tool: 'b__say', arguments: { ...input, stderr: 'used $SECRET\n' } })
    for (const input of [{ error: 'bad $SECRET' }, { failure: 'bad $SECRET' }]) {
      await send('admin', 'PUT /v1/workflows/leaky', { name: 'leaky', steps: { one: say(input) } })
      expect((await send('ada', 'POST /v1/workflows/leaky/runs?wait=true', {})).text).toContain('bad [redacted]')
    }
    expect((await send('admin', 'GET /v1/servers/b/logs')).text).toContain('used [redacted]')
    const files = readdirSync(node.dataDir, { recursive: true, withFileTypes: true }).filter((each) => each.isFile())
    const paths = [node.logFile, ...files.map(({ parentPath, name }) => join(parentPath, name))]
    expect(paths.filter((path) => readFileSync(path).includes('planted'))).toEqual([])
  })

  it('has a large result blocked if its secret is in it, and passed whole otherwise', async () => {
    const bulk = 'some text '.repeat(100_000)
    const say = (text) => send('ada', 'POST /v1/tools/b__say/call', { arguments: { text } })
    expect(JSON.parse((await say(bulk)).text).result.content[0].text === bulk).toBe(true)
    expect((await say(`${bulk}$SECRET${bulk}`)).text).toMatch(/its result was blocked, .*publicValues: \[PASSWORD\]/)
  })

  it.runIf(process.platform === 'linux')("holds none of the node's files", async () => {
    await send('ada', 'POST /v1/tools/a__say/call', {})
    const groups = readdirSync(join(node.dataDir, 'children')).map((name) => Number.parseInt(name, 10))
    // Three shared processes, and those of users.
    expect(groups.length).toBeGreaterThanOrEqual(3)
    const targets = groups.flatMap((pid) =>
      readdirSync(`/proc/${pid}/fd`).map((name) => readlinkSync(`/proc/${pid}/fd/${name}`)),
    )
    expect(targets.filter((target) => target.startsWith(node.dataDir))).toEqual([])
  })
})

describe('a denial', () => {
  const readAs = {
    async old(uri) {
      const { client } = await connect('old')
      return client.readResource({ uri }).catch(String)
    },
    new: async (uri) =>
      JSON.stringify(await modernRequest(`${node.url}/mcp`, 'resources/read', { uri }, { headers: headersOf('new') })),
  }

  it.each(['old', 'new'])('of a read that several servers could answer counts once for an %s client', async (who) => {
    const answers = []
    for (const uri of ['closed://x', 'open://x', 'closed://y', 'open://y', 'open://z'])
      answers.push(/may not|not found|rate limit/.exec(await readAs[who](uri))?.[0])
    expect(answers).toEqual(['may not', 'not found', 'may not', 'not found', 'rate limit'])
    const targets = (await records(`principal=key:${who}&kind=denial`)).map(({ target }) => target)
    expect(targets).toEqual(['open://z', 'closed://y', 'closed://x'])
  })

  it('of a read is recorded when the caller sees no server', async () => {
    await expect((await connect('blind')).client.readResource({ uri: 'slow://text' })).rejects.toThrow('not found')
    const denials = await waitFor('the record', async () => (await records('principal=key:blind')).at(0))
    expect(denials).toMatchObject({ kind: 'denial', action: 'resources/read', target: 'slow://text' })
  })

  it('of a resource, prompt or tool over HTTP leaves one record, and a merely unknown name none', async () => {
    const answers = [
      await send('web', 'POST /v1/resources/read', { uri: 'slow://text' }),
      await send('web', 'POST /v1/prompts/a__greet/get', {}),
      await send('web', 'GET /v1/tools/a__say'),
      await send('web', 'POST /v1/resources/read', { uri: 'open://absent' }),
    ]
    expect(answers.map(({ status }) => status)).toEqual([404, 404, 404, 404])
    expect(await records('principal=key:web&kind=denial')).toMatchObject([
      { action: 'tool.show', target: 'a__say', outcome: 'denied' },
      { action: 'prompt.get', target: 'a__greet', outcome: 'denied' },
      { action: 'resource.read', target: 'slow://text', outcome: 'denied' },
    ])
  })
})

it('refuses the first change while the audit folder is broken, warns, and records what a stop lost', async () => {
  const folder = join(node.dataDir, 'audit')
  const warnings = async () => (await send('admin', 'GET /v1/status')).body.warnings.join()
  await records('limit=1')
  renameSync(folder, `${folder}.away`)
  writeFileSync(folder, '')
  expect((await send('admin', 'PUT /v1/kv/k', 1)).status).toBe(503)
  expect(await warnings()).toContain('cannot write its audit log')
  await node.kill('SIGTERM')
  await node.restart()
  await waitFor('the warning', async () => (await warnings()).includes('cannot write its audit log'))
  expect((await send('admin', 'PUT /v1/kv/k', 1)).status).toBe(503)
  expect((await send('admin', 'GET /v1/audit/verify')).body.ok).toBe(false)
  rmSync(folder)
  renameSync(`${folder}.away`, folder)
  await waitFor('the recovery', async () => !(await warnings()).includes('audit'))
  expect((await send('admin', 'GET /v1/kv/k')).status).toBe(404)
  expect(await records('kind=gap')).toMatchObject([{ action: 'audit.drop', count: 1 }])
  expect((await send('admin', 'GET /v1/audit/verify')).body.nodes).toMatchObject([{ status: 'ok', lost: 1 }])
  await untilReady()
}, 90_000)

it('finishes a query, a gather and a resource read after SIGTERM', async () => {
  onTestFinished(() => node.restart().then(untilReady))
  const reads = () => readFileSync(node.logFile, 'utf8').split('"reading"').length - 1
  // The model answers last, when no call is in flight.
  model.script(() => pause(4000, says('done')))
  const query = send('admin', 'POST /v1/query', { query: 'anything' })
  await waitFor('the model request', () => model.requests.length > 0)
  const before = reads()
  const others = [
    send('admin', 'POST /v1/resources/gather', {}),
    send('admin', 'POST /v1/resources/read', { uri: 'slow://text' }),
  ]
  await waitFor('the reads', () => reads() >= before + 4)
  const stopped = node.kill('SIGTERM')
  expect((await Promise.all([query, ...others])).map(({ status }) => status)).toEqual([200, 200, 200])
  await stopped
}, 90_000)
