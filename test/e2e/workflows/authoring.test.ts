// An author's commands, and the manual's JavaScript program, against one real node.
import { execFile } from 'node:child_process'
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { promisify } from 'node:util'
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest'
import { startLocalCluster } from '../../../scripts/lib/local-cluster.ts'
import { repositoryRoot } from '../../../scripts/lib/node-process.ts'
import { connect } from '../../../src/library/cluster/connect.ts'
import { runAgainst } from '../../cli/fake-node.ts'
import { captures } from '../../markdown.ts'

const folder = mkdtempSync(path.join(tmpdir(), 'quorate-authoring-'))
const page = readFileSync(path.join(repositoryRoot, 'docs/reference/workflows/runs.md'), 'utf8')
const example = (language) => captures(page, new RegExp(`\`\`\`${language}\n(.*?)\`\`\``, 'gs'))[0]
const keyOf = (role) => `${role}-key-for-the-authoring-tests-0123456789`
let cluster, url

const cli = (...args) => runAgainst(url, args, { env: { QUORATE_API_KEY: keyOf('operator') } })

function file(name, text) {
  writeFileSync(path.join(folder, name), text)
  return path.join(folder, name)
}

beforeAll(async () => {
  const apiKeys = ['admin', 'operator', 'client', 'undoer'].map((role) => ({
    name: role,
    key: keyOf(role),
    roles: [role],
  }))
  const roles = { undoer: { operations: ['workflow.rollback'] } }
  cluster = await startLocalCluster({ nodes: 1, config: { auth: { apiKeys, roles } } })
  url = cluster.nodes[0].url
  await cli('workflow', 'apply', file('order.yaml', example('yaml')))
})
afterAll(async () => {
  await cluster?.stop()
  rmSync(folder, { recursive: true })
})

it('follows a run from JavaScript', async () => {
  const env = { ...process.env, QUORATE_URL: url, QUORATE_API_KEY: keyOf('client') }
  const args = ['--input-type=module', '-e', example('js')]
  const { stdout } = await promisify(execFile)(process.execPath, args, { env, cwd: repositoryRoot })
  expect(stdout).toBe('succeeded paid 40\n')
})

it('sees that a child is blocked, and gives up a wait without ending the run', async () => {
  const remote = connect(url, { apiKey: keyOf('operator') })
  onTestFinished(() => remote.close())
  await remote.workflows.apply('parent', { steps: { a: { workflow: 'order', inputs: { count: 1 } } } })
  const { id } = await remote.workflows.start('parent')
  await expect(remote.runs.wait(id, { timeoutMs: 50 })).rejects.toMatchObject({ code: 'timeout' })
  await expect(remote.runs.wait(id, { signal: AbortSignal.timeout(50) })).rejects.toMatchObject({ code: 'cancelled' })
  await expect(remote.runs.wait('nothing')).rejects.toMatchObject({ code: 'not-found' })
  expect((await remote.runs.wait(id, { until: 'blocked' })).status).toBe('waiting')
})

it('tries a draft, records it, stores it and rolls it back', async () => {
  const triggers = 'schedule: 0 6 * * *\nexpose: {waitMs: 3s}\nwebhook: {verify: token}\nconcurrency: {max: 1}'
  const version = (n) =>
    file('w.yaml', `name: w\n${triggers}\nsteps: {a: {value: ${n}}}\noutputs: '[steps.a.output, inputs]'`)
  await cli('workflow', 'apply', version(1))
  const draft = version(2)
  const tried = await cli('workflow', 'run', draft, '--once', '--json', '--inputs', '{"id":9007199254740993}')
  expect(tried).toMatchObject({ code: 0, stderr: expect.stringContaining('--once ignores') })
  expect((await cli('workflow', 'show', 'w')).stdout).toContain('value: 1')
  const { id } = JSON.parse(tried.stdout)
  expect((await cli('run', 'eval', id, 'inputs.id')).stdout).toBe('9007199254740993\n')

  const tests = file('w.test.yaml', (await cli('workflow', 'test', '--record', id, draft)).stdout)
  expect(readFileSync(tests, 'utf8')).toContain('9007199254740993')
  expect(await cli('workflow', 'test', tests)).toMatchObject({ code: 0 })
  expect((await cli('workflow', 'test', '--record', id, version(3))).stderr).toContain('outputs[0]: expected 2, got 3')

  expect(await cli('workflow', 'apply', tests, draft)).toMatchObject({ code: 0 })
  const refused = await runAgainst(url, ['workflow', 'rollback', 'w'], { env: { QUORATE_API_KEY: keyOf('undoer') } })
  expect(refused).toMatchObject({ code: 6, stderr: expect.stringContaining('workflow.apply') })
  await cli('workflow', 'webhook', 'w', '--rotate')
  const asAdmin = { env: { QUORATE_API_KEY: keyOf('admin') } }
  expect((await runAgainst(url, ['workflow', 'rollback', 'w', '--dry-run'], asAdmin)).stderr).toMatch(/warning.*secret/)
  expect((await cli('workflow', 'rollback', 'w')).stderr).toContain('version 1 as version 3')
  expect((await cli('workflow', 'history', 'w')).stdout).toMatch(/3\s+current.*key:operator\s+steps.a/)
  const linted = await cli('workflow', 'lint', file('export.yaml', (await cli('export')).stdout))
  expect(linted).toMatchObject({ code: 0, stderr: expect.stringMatching(/order is valid.*w is valid/s) })
})

it('fails a misspelt tool only with --strict', async () => {
  const typo = file('typo.yaml', 'name: typo\nsteps: {a: {tool: fs__write_fil}}')
  expect(await cli('workflow', 'validate', typo)).toMatchObject({ code: 0 })
  expect(await cli('workflow', 'validate', typo, '--strict')).toMatchObject({
    code: 1,
    stderr: expect.not.stringContaining('is valid'),
  })
  expect(await cli('apply', typo, '--dry-run', '--strict')).toMatchObject({
    code: 1,
    stderr: expect.stringContaining('fs__write_fil'),
  })
})

it("warns before a change ends a webhook's secret, and needs --yes for it", async () => {
  const plain = 'name: hooked\nsteps: {a: {value: 1}}'
  const hooked = file('hooked.yaml', `${plain}\nwebhook: {verify: token}`)
  const asAdmin = (...args) => runAgainst(url, args, { env: { QUORATE_API_KEY: keyOf('admin') } })
  const hasSecret = async () => JSON.parse((await cli('workflow', 'webhook', 'hooked', '--json')).stdout).hasSecret
  await cli('workflow', 'apply', file('plain.yaml', plain), hooked)
  await cli('workflow', 'webhook', 'hooked', '--rotate')
  expect(await cli('workflow', 'apply', hooked)).toMatchObject({ code: 0 })

  for (const refused of [
    await asAdmin('workflow', 'apply', hooked),
    await asAdmin('workflow', 'run', hooked),
    await asAdmin('workflow', 'rollback', 'hooked', '2'),
    await cli('workflow', 'rollback', 'hooked'),
  ])
    expect(refused.stderr).toMatch(/ends its secret.*nothing was changed.*--yes/s)
  expect(await hasSecret()).toBe(true)
  expect(await asAdmin('workflow', 'apply', hooked, '--yes')).toMatchObject({ code: 0 })
  expect(await hasSecret()).toBe(false)
  await asAdmin('workflow', 'webhook', 'hooked', '--rotate')
  expect((await cli('workflow', 'rollback', 'hooked', '--yes')).stderr).toMatch(/ends its secret.*as version 3/s)
})

it.each([
  ['stripe', '--rotate --stdin'],
  ['github', '--rotate'],
])('advises the command that sets the secret of %s', async (name, flags) => {
  const definition = { name, webhook: { verify: name }, steps: { a: { value: 1 } } }
  const sender = file('sender.json', JSON.stringify(definition))
  const planned = await runAgainst(url, ['apply', sender, '--dry-run'], { env: { QUORATE_API_KEY: keyOf('admin') } })
  const applied = await cli('workflow', 'apply', sender)
  await (await fetch(`${url}/v1/hooks/${name}`, { method: 'POST', body: '{}' })).text()
  const shown = await cli('workflow', 'webhook', name)
  for (const text of [planned.stdout + planned.stderr, applied.stderr, shown.stdout, shown.stderr])
    expect(/--rotate(?: --stdin)?/.exec(text)?.[0] ?? text).toBe(flags)
})
