/** Who shares a sandbox's home and step files, and when they are deleted. */
import { existsSync, readdirSync } from 'node:fs'
import path from 'node:path'
import { afterAll, beforeAll, expect, it } from 'vitest'
import { startLocalCluster } from '../../scripts/lib/local-cluster.ts'
import { apiKeysOf, send, sendUntil } from '../e2e/security/principals.ts'
import { editConfig } from '../e2e/server-api.ts'
import { waitFor } from '../wait.ts'
import { inspector } from './helpers.ts'

let cluster, node
const ask = async (who, tool, input = {}) =>
  (await sendUntil(node, who, `POST /tools/${tool}/call`, ({ result }) => result, { arguments: input })).result
    .structuredContent.value
const connect = (who) => send(node, who, 'PUT /credentials/own?personal=true', { value: 'a-personal-value' })

beforeAll(async () => {
  const apiKeys = apiKeysOf({ admin: 'admin', ops: 'operator', ada: 'client', bob: 'client' })
  cluster = await startLocalCluster({
    nodes: 1,
    config: { registry: { allowCommands: true }, auth: { apiKeys } },
    servers: { mine: { ...inspector, sandbox: true, env: { TOKEN: '${personal:own}' } } },
  })
  node = cluster.nodes[0]
})
afterAll(() => cluster?.stop())

it("keeps homes and step files apart, and deletes a user's when the key is revoked", async () => {
  await expectHomesBySecrets()
  await expectPrivateStepFiles()
  await expectHomesEndWithKeys()
})

/** Shares a home only among definitions that see the same secrets. */
async function expectHomesBySecrets() {
  const homeWith = async (who, env) => {
    await send(node, 'admin', 'DELETE /servers/notes')
    expect((await send(node, who, 'POST /servers', { name: 'notes', ...inspector, sandbox: true, env })).status).toBe(
      201,
    )
    return (await ask(who, 'notes__env')).HOME
  }
  await send(node, 'admin', 'PUT /credentials/lic', { value: 'a-licence-value' })
  const licensed = await homeWith('admin', { LICENCE: '${credential:lic}' })
  expect(await ask('admin', 'notes__write', { path: `${licensed}/cache` })).toBe('done')

  const open = await homeWith('ops', {})
  expect(await ask('ops', 'notes__read', { path: `${licensed}/cache` })).toBe('ENOENT')
  expect(await ask('ops', 'notes__list', { path: open })).toEqual([])
  const written = await homeWith('admin', { API_KEY: 'a-value-1' })
  expect([licensed, open, written].map((home) => path.basename(home))).toEqual(['notes', 'notes+2', 'notes+3'])

  await send(node, 'admin', 'PUT /credentials/lic', { value: 'another-licence-value' })
  const addedAgain = await homeWith('admin', { LICENCE: '${credential:lic}' })
  expect(addedAgain).not.toBe(licensed)
  await send(node, 'admin', 'PUT /credentials/lic', { value: 'a-third-licence-value' })
  await send(node, 'admin', 'PATCH /servers/notes', { env: { MODE: 'verbose' } })
  await sendUntil(node, 'admin', 'GET /servers/notes', ({ version, updating }) => version > 1 && !updating)
  expect(await ask('admin', 'notes__env')).toMatchObject({ HOME: addedAgain, MODE: 'verbose' })
  const { body } = await send(node, 'admin', 'PATCH /servers/notes?dryRun=true', { env: null })
  expect(body.warnings.join()).toContain('does not share that sandbox home')
}

/** Shows a step's files only to its own principal's process. */
async function expectPrivateStepFiles() {
  await Promise.all(['ada', 'bob'].map(connect))
  const steps = {
    make: { tool: 'mine__write', arguments: { path: '${{ step.dir }}/private' }, files: { out: ['private'] } },
    hold: {
      tool: 'mine__echo',
      arguments: { text: '${{ step.dir }}' },
      files: { in: '${{ steps.make.files }}' },
      until: { condition: '${{ false }}', intervalMs: 1000 },
    },
  }
  const applied = await send(node, 'admin', 'PUT /workflows/files', { steps })
  expect(applied.status, applied.text).toBe(200)
  const { id } = (await send(node, 'ada', 'POST /workflows/files/runs', {})).body
  await sendUntil(node, 'ada', `GET /runs/${id}/steps/make`, ({ status }) => status === 'succeeded')
  const root = path.join(node.dataDir, 'steps')
  const stored = await waitFor('the input file', () =>
    readdirSync(root, { recursive: true, encoding: 'utf8' }).find((name) => name.endsWith('/private')),
  )
  const file = path.join(root, stored)
  expect(await ask('bob', 'mine__read', { path: file })).toBe('ENOENT')
  expect(await ask('bob', 'mine__list', { path: root })).not.toContain(stored.split('/')[0])
  expect(await ask('ada', 'mine__list', { path: root })).toEqual([stored.split('/')[0]])
  await send(node, 'admin', `POST /runs/${id}/terminate`, {})
}

/** Deletes the home of a revoked key, and keeps that of a key that leaves the file until it is revoked. */
async function expectHomesEndWithKeys() {
  const [ada, bob] = await Promise.all(['ada', 'bob'].map(async (who) => (await ask(who, 'mine__env')).HOME))
  await ask('ada', 'mine__link', { path: `${ada}/link`, target: bob })
  await ask('bob', 'mine__write', { path: `${bob}/token` })
  await send(node, 'admin', 'DELETE /keys/ada')
  await waitFor("ada's home to go", () => !existsSync(ada))
  expect(readdirSync(bob)).toEqual(['token'])

  await node.kill('SIGTERM')
  editConfig(node, ({ auth }) => auth.apiKeys.pop())
  await node.restart()
  const transfer = { from: 'bob', to: 'admin', dryRun: true }
  const { transfers } = await sendUntil(node, 'admin', 'POST /people/transfer', (body) => body.transfers, transfer)
  expect([transfers, readdirSync(bob)]).toMatchObject([[{ from: 'key:bob' }], ['token']])
  await send(node, 'admin', 'DELETE /keys/bob')
  await waitFor(
    "bob's files to go",
    () => !existsSync(bob) && readdirSync(path.join(node.dataDir, 'steps')).join() === 'notes',
  )
}
