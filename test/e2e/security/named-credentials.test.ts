/** Two nodes give named credentials to the servers that they are meant for, and to no other. */
import { afterAll, beforeAll, describe, expect, it, vi } from 'vitest'
import { startLocalCluster } from '../../../scripts/lib/local-cluster.ts'
import { startHosted } from '../hosted-server.ts'
import { fixture } from '../server-api.ts'
import { storedText } from '../stored-text.ts'
import { answers, apiKeysOf, keyOf, send, sendUntil } from './principals.ts'
import { execCli } from '../built-cli.ts'

vi.setConfig({ testTimeout: 90_000, hookTimeout: 90_000 })

let cluster, hosted, n1, n2
const rollout = { healthyMs: 100 }
const entry = (credential) => ({ ...fixture('account'), env: { TOKEN: `\${credential:${credential}}` }, rollout })
const set = (who, name, value, rest = {}) => send(n1, who, `PUT /credentials/${name}`, { value, ...rest })
const whoami = (server) => `POST /tools/${server}__whoami/call`
const actsAs = (server, account) =>
  sendUntil(n2, 'admin', whoami(server), (body) => body.result?.content[0].text === account, { arguments: {} })
const shown = (server, condition) => sendUntil(n2, 'admin', `GET /servers/${server}`, condition)
/** Only the server `web` may reach the hosted one, and it has no query. */
const strayRequests = () => hosted.requests.filter(({ url }) => url !== '/open')

beforeAll(async () => {
  hosted = await startHosted()
  cluster = await startLocalCluster({
    nodes: 2,
    config: {
      log: { level: 'debug' },
      registry: { allowCommands: true },
      auth: { apiKeys: apiKeysOf({ admin: 'admin', ops: 'operator', other: 'operator', user: 'client' }) },
    },
    servers: { filed: { ...entry('filed'), placement: { replicas: 1 } } },
  })
  ;[n1, n2] = cluster.nodes
})
afterAll(async () => {
  await cluster?.stop()
  hosted.stop()
})

describe('named credentials', () => {
  afterAll(expectNoValuesShown)

  it('names a missing credential, and starts the server once it is set', async () => {
    await shown('filed', (server) => JSON.stringify(server).includes('quorate credential set filed'))
    const refused = await send(n2, 'admin', 'POST /servers', { name: 'typo', ...entry('fild') })
    expect(refused).toMatchObject({ status: 400, text: expect.stringContaining('quorate credential set fild') })
    const { credentials } = (await send(n2, 'ops', 'GET /credentials')).body
    expect(credentials.filter(({ name }) => ['filed', 'fild'].includes(name))).toMatchObject([
      { name: 'filed', status: 'missing', servers: ['filed'] },
    ])

    const env = { ...process.env, QUORATE_API_KEY: keyOf('admin') }
    const running = execCli(['credential', 'set', 'filed', '--url', n2.url], {
      env,
    })
    running.child.stdin.end('first-planted-1\n')
    expect((await running).stderr).toContain('rolling filed')
    await actsAs('filed', 'first')

    const thief = { name: 'thief', url: `${hosted.url}/open?key=\${credential:filed}` }
    expect([(await send(n2, 'ops', 'POST /servers', thief)).status, strayRequests()]).toEqual([403, []])
  })

  it('rolls a server when its credential changes, and keeps the old process if the new one fails', async () => {
    await set('admin', 'shared', 'first-planted-2')
    await send(n2, 'admin', 'POST /servers', { name: 'added', ...entry('shared') })
    await actsAs('added', 'first')

    await set('admin', 'shared', 'broken-planted-3')
    await shown('added', (server) => server.rollout.status === 'failed')
    expect((await send(n2, 'user', whoami('added'), { arguments: {} })).text).toContain('first')

    expect((await set('admin', 'shared', 'second-planted-4')).body).toMatchObject({ changed: true, servers: ['added'] })
    await actsAs('added', 'second')
    expect((await set('admin', 'shared', 'second-planted-4')).body.changed).toBe(false)
    expect((await send(n2, 'user', 'POST /tools/added__leak/call', { arguments: {} })).text).toContain(
      'refused [redacted]',
    )
    await send(n2, 'admin', 'GET /servers/added/logs')
  })

  it('lets no other operator send a credential elsewhere', async () => {
    await set('admin', 'guarded', 'first-planted-7')
    await send(n2, 'admin', 'POST /servers', { name: 'kept', ...entry('guarded') })
    await actsAs('kept', 'first')

    const { args } = fixture('account')
    const attempts = [
      ['POST /servers', { name: 'thief', ...entry('guarded') }],
      ['POST /servers', { name: 'thief', url: `${hosted.url}/open?key=\${credential:guarded}` }],
      ['PATCH /servers/kept', { args: [...args, '--dump'] }],
      ['PATCH /servers/kept', { command: 'env' }],
      ['PATCH /servers/kept', { cwd: '/' }],
      ['PATCH /servers/kept?dryRun=true', { env: { NODE_OPTIONS: '--print' } }],
      ['PUT /credentials/guarded', { value: 'replaced' }],
      ['DELETE /credentials/guarded'],
    ]
    for (const [route, body] of attempts) expect((await send(n2, 'ops', route, body)).status, route).toBe(403)
    expect((await set('user', 'own', 'value')).status).toBe(403)
    expect((await send(n2, 'ops', 'PATCH /servers/kept', { timeoutMs: 20_000 })).status).toBe(200)
    expect(strayRequests()).toEqual([])
  })

  it("does not send a new owner's value to the previous owner's server", async () => {
    await set('ops', 'taken', 'first planted&5')
    const server = { url: `${hosted.url}/open`, headers: { 'X-Key': 'Key ${credential:taken}' }, rollout }
    expect((await send(n2, 'ops', 'POST /servers', { name: 'web', ...server })).status).toBe(201)
    await actsAs('web', 'anonymous')
    expect(hosted.requests.at(-1).headers['x-key']).toBe('Key first planted&5')
    expect((await send(n2, 'other', 'PATCH /servers/web', { url: `${hosted.url}/other` })).status).toBe(403)
    expect((await set('ops', 'taken', 'two\nlines')).text).toContain('one line')

    await send(n1, 'ops', 'DELETE /credentials/taken')
    await shown('web', (each) => each.status === 'failed' && JSON.stringify(each).includes('credential set taken'))
    expect((await set('admin', 'taken', 'second-planted-6')).status).toBe(409)
    expect((await set('admin', 'taken', 'second-planted-6', { servers: ['web'] })).status).toBe(200)
    await actsAs('web', 'anonymous')
    expect(hosted.requests.at(-1).headers['x-key']).toBe('Key second-planted-6')
  })

  /** No test may leave a value in answers, logs, audit records or stored state. */
  async function expectNoValuesShown() {
    await send(n1, 'admin', 'GET /audit')
    await send(n1, 'admin', 'GET /snapshot')
    expect(`${answers.join()}${storedText(cluster.dir)}`.match(/planted.\d.{0,200}/)?.[0]).toBeUndefined()
  }
})
