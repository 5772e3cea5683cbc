import { expect, it } from 'vitest'
import { configSchema } from '../../../../src/config/schema.ts'
import { placementState } from '../../../../src/features/servers/placement/state.ts'
import { RegistryChanges } from '../../../../src/features/servers/registry/changes.ts'
import { showPackage } from '../../../../src/features/servers/packages/views.ts'
import { publishDeclarations } from '../../../../src/features/servers/registry/declarations.ts'
import { inProcessServer } from '../../../../src/features/servers/registry/in-process-server.ts'
import { Registry } from '../../../../src/features/servers/registry/registry.ts'
import { registryState } from '../../../../src/features/servers/registry/state/registry.ts'
import { memoryState } from '../../../doubles/memory-state.ts'
import { Random } from '../../../../src/std/random.ts'

/** Registries of several nodes over one state. None of them runs a server. */
function cluster() {
  const state = memoryState(registryState)
  async function join(node, mcpServers = {}) {
    const config = configSchema.parse({ mcpServers, registry: { allowCommands: true } })
    const registry = new Registry({
      random: new Random(1),
      node,
      config,
      state: state.handle,
      sealer: state.sealer,
      env: {},
      sandboxProblem: () => null,
    })
    await publishDeclarations(registry, { node, generation: 1 })
    return registry
  }
  return { state, join }
}

it('shares the policies of file and mounted servers, but not their definitions, until their node leaves', async () => {
  const { state, join } = cluster()
  const a = await join('a', { filed: { command: 'private-program', env: { K: 'private' }, domains: ['maps'] } })
  a.mount(inProcessServer('own', a.config.orchestration, { priority: 7 }))
  await publishDeclarations(a, { node: 'a', generation: 1 })
  state.reload()
  const b = await join('b')
  expect([...b.entries.values()]).toMatchObject([
    { source: 'file', policy: { domains: ['maps'] } },
    { source: 'mounted', policy: { priority: 7 } },
  ])
  expect(JSON.stringify(state.tables.declared.values())).not.toContain('private')
  state.apply('forgetNode', { node: 'a' })
  expect(b.entries.size).toBe(0)
})

it("keeps one node's opt-out when a server is disabled and enabled again", async () => {
  const { join } = cluster()
  const a = await join('a', { s: { command: 'x' } })
  await join('b', { s: { command: 'x', disabled: true } })
  for (const disabled of [true, false]) await new RegistryChanges(a).update('s', { disabled }, {})
  expect(['a', 'b'].map((id) => a.entries.get('s').exclusion({ id, labels: {} }))).toEqual([null, 'disabled'])
})

it('lets a file take over a registered name, and treats a server as exclusive if any file does', async () => {
  const { join } = cluster()
  const a = await join('a')
  await new RegistryChanges(a).add('s', { command: 'x' }, {})
  await join('b', { s: { command: 'y', placement: { exclusive: true } } })
  const c = await join('c', { s: { command: 'y' } })
  for (const { entries } of [a, c])
    expect(entries.get('s')).toMatchObject({ source: 'file', placement: { exclusive: true, replicas: 1 } })
})

it('ignores a plan from an outdated record, and a report about an earlier assignment', () => {
  const state = memoryState(placementState)
  for (const node of ['a', 'b']) {
    const assignments = [{ node, state: 'stopping', epoch: 5, leaseMs: 1000, reason: '' }]
    state.apply('commit', [{ server: 's', revision: 0, placement: { assignments, failures: [], pending: null } }])
  }
  state.apply('report', [{ server: 's', node: 'a', epoch: 4, kind: 'stopped' }])
  expect(state.tables.placements.get('s').assignments).toMatchObject([{ node: 'a', leaseMs: 1000 }])
})

const withHeader = { url: 'https://old.test/mcp', headers: { Authorization: 'Bearer stored' } }
const withClient = {
  url: 'https://old.test/mcp',
  oauth: { grant: 'client_credentials', clientId: 'c', clientSecret: 'stored', issuer: 'https://id.test' },
}

async function patched(entry, patch) {
  const changes = new RegistryChanges(await cluster().join('a'))
  await changes.add('s', entry, {})
  return (await changes.update('s', patch, {})).warnings
}

it('applies the size limit to the result of a patch', async () => {
  const large = 'x'.repeat(400 * 1024)
  const entry = { url: 'https://old.test/mcp', metadata: { a: large } }
  await expect(patched(entry, { metadata: { b: large } })).rejects.toMatchObject({ code: 'too-large' })
  expect(await patched(entry, { metadata: { a: null, b: large } })).toEqual([])
})

it.each([
  [{ url: 'https://new.test/mcp' }, withHeader, 'headers.Authorization'],
  [{ url: 'http://old.test:443/mcp' }, withHeader, 'headers.Authorization'],
  [{ url: null, serverUrl: 'https://new.test', headers: { Other: 'x' } }, withHeader, 'headers.Authorization'],
  [
    { url: null, endpoints: [{ url: withHeader.url }, { url: 'https://new.test' }] },
    withHeader,
    'headers.Authorization',
  ],
  [{ headers: { HOST: 'new.test' } }, withHeader, 'headers.Authorization'],
  [{ url: 'https://new.test/mcp' }, withClient, 'oauth.clientSecret'],
  [{ oauth: { tokenUrl: 'https://new.test/token' } }, withClient, 'oauth.clientSecret'],
  [{ oauth: { tokenUrl: 'https://old.test/token' } }, withClient, 'oauth.clientSecret'],
])('refuses the patch %j, which would send a stored credential elsewhere', async (patch, entry, field) => {
  await expect(patched(entry, patch)).rejects.toMatchObject({
    code: 'bad-request',
    message: expect.stringContaining(field),
  })
})

it.each([
  [{ url: 'https://OLD.test:443/v2' }, withHeader],
  [{ url: 'https://new.test', headers: { Authorization: 'Bearer stored' } }, withHeader],
  [{ url: 'https://new.test', headers: { Authorization: null } }, withHeader],
  [{ url: 'https://new.test', headers: null }, withHeader],
  [{ oauth: { issuer: 'https://new.test', clientSecret: 'new' } }, withClient],
  [{ timeoutMs: 5000 }, withClient],
])('accepts the patch %j', async (patch, entry) => {
  expect(await patched(entry, patch)).toEqual([])
})

it('warns of the nodes whose files define a packaged server without its package', async () => {
  const { join } = cluster()
  const plain = { command: 'npx', args: ['-y', 'notes'] }
  const a = await join('a', { mixed: { ...plain, package: true }, same: plain })
  const b = await join('b', { mixed: plain, same: plain })
  await publishDeclarations(a, { node: 'a', generation: 1 })
  await publishDeclarations(b, { node: 'b', generation: 1 })
  for (const registry of [a, b]) {
    const warningsOf = async (name) => (await showPackage({ registry }, registry.entries.get(name))).warnings
    expect(await warningsOf('mixed')).toEqual([expect.stringContaining('it has no package on b,')])
    expect(await warningsOf('same')).toEqual([])
  }
})
