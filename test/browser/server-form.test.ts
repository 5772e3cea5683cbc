import { readFileSync } from 'node:fs'
import path from 'node:path'
import type { Locator } from 'playwright-core'
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest'
import { startLocalCluster } from '../../scripts/lib/local-cluster.ts'
import { LocalRegistry } from '../../scripts/lib/local-registry.ts'
import { fixture } from '../e2e/server-api.ts'
import { zipOf } from '../features/servers/packages/archives.ts'
import { reply, startApi } from '../integration/mcp/upstream/api/api-under-test.ts'
import { inspector } from '../sandbox/helpers.ts'
import { button, card, expectAccessible, expectText, link, open, row } from './browser.ts'
import { keyOf, request, sandbox } from './cluster.ts'

let cluster, url, registry: LocalRegistry

beforeAll(async () => {
  const auth = { apiKeys: [{ name: 'admin', key: keyOf('admin'), roles: ['admin'] }] }
  const config = { registry: { allowCommands: true }, auth }
  registry = await LocalRegistry.start()
  const env = { HOME: sandbox, npm_config_registry: registry.url, npm_config_userconfig: path.join(sandbox, '.npmrc') }
  cluster = await startLocalCluster({ nodes: 1, servers: {}, config, env })
  url = cluster.nodes[0].url
})
afterAll(() => Promise.all([cluster?.stop(), registry?.stop()]))

const visit = (route: string) => open(`${url}/#/${route}`, keyOf('admin'))
const api = (route: string, method = 'GET', body?: unknown) => request(`${url}/v1/${route}`, method, body)

async function fill(dialog: Locator, values: Record<string, string>): Promise<void> {
  for (const [label, value] of Object.entries(values)) {
    const control = dialog.getByLabel(label, { exact: true })
    if (await control.evaluate((element) => element.tagName === 'SELECT')) await control.selectOption(value)
    else await control.fill(value)
  }
}

function chooseArchive(dialog: Locator, files: Record<string, string>): Promise<void> {
  const buffer = zipOf(Object.entries(files).map(([name, text]) => ({ path: `greeter/${name}`, text })))
  return dialog.getByLabel('Archive').setInputFiles({ name: 'greeter.zip', mimeType: 'application/zip', buffer })
}

const greeter = (greeting: string): Record<string, string> => ({
  'raw.mjs': readFileSync(path.resolve(import.meta.dirname, '../fixtures/raw-server.mjs'), 'utf8'),
  'main.mjs': `import { serve, text } from './raw.mjs'
    serve({ name: 'greeter', tools: { greet: { run: () => text('${greeting}') } } })`,
})

it("adds a signed bundle with the settings that it asks for, and a README's block", async () => {
  const manifest = {
    name: 'bundled',
    server: { mcp_config: { command: 'node', args: ['${__dirname}/main.mjs'], env: { WORD: '${user_config.word}' } } },
    user_config: { word: { required: true, sensitive: true } },
  }
  const files = { ...greeter("' + process.env.WORD + '"), 'manifest.json': JSON.stringify(manifest) }
  const zip = zipOf(Object.entries(files).map(([name, text]) => ({ path: name, text })))
  const buffer = Buffer.concat([zip, Buffer.from('MCPB_SIG_V1 a signature MCPB_SIG_END')])
  const page = await visit('servers')
  const dialog = page.getByRole('dialog')
  await button(page, 'Add server').click()
  await button(dialog, 'File').click()
  await dialog.locator('input[type=file]').setInputFiles({ name: 'b.mcpb', mimeType: 'application/zip', buffer })
  await button(dialog, 'Add server').click()
  await fill(dialog, { word: 'hi' })
  await expectAccessible(page, 'server-file')
  await button(dialog, 'Add server').click()
  const greeting = () => api('tools/bundled__greet/call', 'POST', {}).then(JSON.stringify, String)
  await expect.poll(greeting, { timeout: 60_000 }).toContain('"hi"')

  await page.goto(`${url}/#/servers`)
  await button(page, 'Add server').click()
  await button(dialog, 'JSON').click()
  await dialog.locator('textarea').fill(JSON.stringify({ mcpServers: { pasted: fixture('raw-server') } }))
  await button(dialog, 'Add server').click()
  await page.waitForURL(/servers\/pasted/)
  expect((await api('servers/pasted')).definition).toMatchObject(fixture('raw-server'))
  for (const name of ['bundled', 'pasted']) await api(`servers/${name}`, 'DELETE')
})

it('adds an uploaded server after its warnings, and ships a new version of it', async () => {
  const greeting = () => api('tools/greeter__greet/call', 'POST', {}).then(JSON.stringify, String)
  const page = await visit('servers')
  const dialog = page.getByRole('dialog')
  await button(page, 'Add server').click()
  await button(dialog, 'stdio').click()
  await fill(dialog, { Name: 'greeter', Command: process.execPath, Arguments: 'main.mjs', Code: 'upload' })
  await chooseArchive(dialog, { '../../escaped': 'x' })
  await button(dialog, 'Add server').click()
  await expectText(dialog.getByRole('alert'), 'is not a relative path inside the package')
  await chooseArchive(dialog, { ...greeter('hello'), '.env': 'A=1' })
  await button(dialog, 'Add server').click()
  await expectText(dialog.getByRole('status'), 'greeter.zip: left out ".env"')
  await expectAccessible(page, 'server-upload')
  await expect(api('servers/greeter')).rejects.toThrow('not-found')
  await button(dialog, 'Add anyway').click()
  await expectText(card(page, 'Package'), /an upload.*Ready on n1/)
  await expect.poll(greeting).toContain('hello')
  await expectAccessible(page, 'server-package')
  expect((await api('servers/greeter')).definition).toEqual({
    command: process.execPath,
    args: ['main.mjs'],
    package: { upload: expect.stringMatching(/^[0-9a-f]{64}$/) },
    placement: { replicas: 1, users: 'spread' },
    isolation: 'principal',
    lostState: 'notify',
    volume: { home: true, per: 'principal', bytesMax: '1GiB', exclude: ['.cache'] },
    questions: true,
    timeoutMaxMs: 1_800_000,
  })

  await button(page, 'Edit').click()
  await chooseArchive(dialog, greeter('howdy'))
  await button(dialog, 'Preview').click()
  await expectText(card(page, 'Preview'), 'package.upload')
  await button(dialog, 'Apply').click()
  await expect.poll(greeting).toContain('howdy')
})

it("installs an upload's dependencies, and keeps them for the next archive", async () => {
  registry.publish({ name: 'word', version: '1.0.0' }, { 'index.js': `module.exports = 'installed'` })
  const manifest = { dependencies: { word: '1.0.0' } }
  const project = (greeting: string) => ({
    ...greeter(greeting),
    'main.mjs': `import 'word'\n${greeter(greeting)['main.mjs']}`,
    'package.json': JSON.stringify(manifest),
    'package-lock.json': JSON.stringify({
      lockfileVersion: 3,
      packages: { '': manifest, 'node_modules/word': { version: '1.0.0' } },
    }),
  })
  const greeting = () => api('tools/project__greet/call', 'POST', {}).then(JSON.stringify, String)
  const page = await visit('servers')
  const dialog = page.getByRole('dialog')
  await button(page, 'Add server').click()
  await button(dialog, 'stdio').click()
  await fill(dialog, { Name: 'project', Command: 'node', Arguments: 'main.mjs', Code: 'upload', Dependencies: 'true' })
  await chooseArchive(dialog, project('hello'))
  await expectAccessible(page, 'server-upload-install')
  await button(dialog, 'Add server').click()
  await expectText(card(page, 'Package'), /an upload.*from package-lock.json.*Ready on n1/)
  await expect.poll(greeting).toContain('hello')

  await registry.stop()
  onTestFinished(() => registry.resume())
  await button(page, 'Edit').click()
  await chooseArchive(dialog, project('howdy'))
  await button(dialog, 'Preview').click()
  await button(dialog, 'Apply').click()
  await expect.poll(greeting).toContain('howdy')
})

it("makes an npx command a package, and shows its install's progress, failure and result", async () => {
  const { 'main.mjs': main, ...files } = greeter('installed')
  registry.publish(
    { name: 'greeter', version: '1.2.3', bin: 'main.mjs' },
    { ...files, 'main.mjs': `#!/usr/bin/env node\n${main}` },
  )
  const page = await visit('servers')
  const dialog = page.getByRole('dialog')
  await button(page, 'Add server').click()
  await button(dialog, 'stdio').click()
  await fill(dialog, { Name: 'published', Command: 'npx', Arguments: '-y\ngreter' })
  await button(dialog, 'Add server').click()
  await expectText(page.locator('main'), /The install failed on n1: .*greter/)
  await expectAccessible(page, 'server-install-failed')

  registry.isStalled = true
  await button(page, 'Edit').click()
  await fill(dialog, { Arguments: '-y\ngreeter' })
  await button(dialog, 'Preview').click()
  await button(dialog, 'Apply').click()
  await expectText(page.locator('main'), /Installing the package on n1: resolving/)
  await expectAccessible(page, 'server-installing')
  registry.isStalled = false
  await registry.stop()
  await registry.resume()
  await expectText(card(page, 'Package'), /greeter 1.2.3.*Ready on n1/)
})

it('edits the volume and the sandbox, and keeps the keys that it does not show', async () => {
  const hidden = { timeoutMs: 5000, domains: ['kept'], env: { TOKEN: 'the-real-secret' }, disabled: true }
  const confined = { denyHosts: ['private.example.org'] }
  await api('servers', 'POST', {
    name: 'notes',
    ...fixture('echo'),
    ...hidden,
    sandbox: confined,
    isolation: 'principal',
  })
  const { isolation: _, ...before } = (await api('servers/notes')).definition
  const page = await visit('servers/notes')
  const dialog = page.getByRole('dialog')
  await button(page, 'Edit').click()
  await dialog.getByText('Sandbox and network').click()
  await fill(dialog, { Volume: 'true', 'Volume size limit': '1GiB', 'Allowed hosts': '*.example.org' })
  await button(dialog, 'JSON').click()
  expect(await dialog.getByLabel('Definition').inputValue()).toMatch(/"kept".*"1GiB"/s)
  await button(dialog, 'Form').click()
  await dialog.getByText('Sandbox and network').click()
  await fill(dialog, { 'Memory limit': 'plenty' })
  await button(dialog, 'Preview').click()
  await expectText(dialog.getByRole('alert'), 'sandbox')
  await fill(dialog, { 'Memory limit': '512MiB' })
  await expectAccessible(page, 'server-form')
  await button(dialog, 'Preview').click()
  await button(dialog, 'Apply').click()
  await expect
    .poll(async () => (await api('servers/notes')).definition)
    .toEqual({
      ...before,
      placement: { replicas: 1 },
      volume: { bytesMax: '1GiB', home: true },
      sandbox: { ...confined, allowHosts: ['*.example.org'], memory: '512MiB' },
    })
})

it('names what a sandbox has refused, and allows it with a button', async () => {
  await api('servers', 'POST', { name: 'confined', ...inspector, sandbox: true, rollout: { healthyMs: 200 } })
  await expect.poll(async () => (await api('servers/confined')).isServing).toBe(true)
  // The name is refused in the sandbox, so no query leaves it.
  const input = { host: 'api.test', port: 443 }
  await api('tools/confined__strictly/call', 'POST', { arguments: { tool: 'exchange', input } })
  const page = await visit('servers')
  await expectText(row(page, 'confined'), /degraded.*the sandbox refused api\.test/is)
  await link(page, 'confined').click()
  await button(page, 'Allow').click()
  const dialog = page.getByRole('dialog')
  expect(await dialog.getByLabel('api.test').isChecked()).toBe(true)
  await expectAccessible(page, 'server-allow')
  await button(dialog, 'Allow').click()
  await expect
    .poll(() => api('servers/confined'))
    .toMatchObject({ health: 'healthy', refusals: [], definition: { sandbox: { allowHosts: ['api.test'] } } })
})

it('offers to deny a host for which no call has failed', async () => {
  await api('servers', 'POST', { name: 'chatty', ...inspector, sandbox: true, rollout: { healthyMs: 200 } })
  await expect.poll(async () => (await api('servers/chatty')).isServing).toBe(true)
  // The answer does not quote the name, and the request spells it in two parts, so the call has nothing to do with the
  // refusal.
  const command = [process.execPath, '-e', `dns.lookup('metrics' + '.test', () => {})`]
  await api('tools/chatty__run/call', 'POST', { arguments: { command } })
  const page = await visit('servers/chatty')
  await button(page, 'Deny').click()
  await expectAccessible(page, 'server-deny')
  await button(page.getByRole('dialog'), 'Deny').click()
  await expect
    .poll(async () => (await api('servers/chatty')).definition.sandbox)
    .toEqual({ denyHosts: ['metrics.test'] })
})

it('adds an HTTP API with some operations of its document, and changes the document', async () => {
  const tracker = await startApi((response, { url: at }) =>
    reply(200, { openapi: '3.1.0', paths: { [at]: { get: {}, post: {} } } })(response),
  )
  onTestFinished(tracker.stop)
  const tools = async () =>
    JSON.stringify(await api('tools'))
      .match(/tracker__\w+/g)
      ?.at(-1)
  const page = await visit('servers')
  const dialog = page.getByRole('dialog')
  await button(page, 'Add server').click()
  await fill(dialog, { Name: 'tracker', Service: 'true', URL: tracker.url })
  await fill(dialog, { 'OpenAPI document': `${tracker.url}/one`, 'Allowed tools': 'get*' })
  await expectAccessible(page, 'server-api')
  await button(dialog, 'Add server').click()
  await expect.poll(tools, { timeout: 60_000 }).toBe('tracker__get_one')
  await button(page, 'Edit').click()
  await fill(dialog, { 'OpenAPI document': `${tracker.url}/two` })
  await button(dialog, 'Preview').click()
  await button(dialog, 'Apply').click()
  await expect.poll(tools, { timeout: 60_000 }).toBe('tracker__get_two')
  await api('servers/tracker', 'DELETE')
})
