import { execFile } from 'node:child_process'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { promisify } from 'node:util'
import { Client } from '@modelcontextprotocol/sdk/client/index.js'
import { StdioClientTransport } from '@modelcontextprotocol/sdk/client/stdio.js'
import { beforeEach, expect, it, onTestFinished } from 'vitest'
import { Workspace } from '../../../examples/pipeline/workspace.ts'

const undoable = ['webhooks', 'alerts', 'backups', 'grants', 'encrypted']
let dir
let workspace
beforeEach(() => {
  dir = mkdtempSync(path.join(tmpdir(), 'quorate-example-'))
  workspace = new Workspace(dir)
  return () => rmSync(dir, { recursive: true, force: true })
})

async function runExample(flags, status) {
  const args = ['--import', 'tsx', 'scripts/example.ts', '--dir', dir, ...flags]
  const output = await promisify(execFile)(process.execPath, args, { timeout: 170_000 })
  expect(output.stdout).toContain(`(recommender, ${status})`)
  expect(output.stdout.includes('SIGKILL')).toBe(flags.includes('--kill-node'))
  expect(workspace.readAll('outbox')).toEqual([{ to: 'ml-team', text: expect.stringContaining(status) }])
  expect(workspace.list('access-log')).toHaveLength(1)
  expect(workspace.list('scratch')).toEqual([])
  for (const folder of [...undoable, 'events'])
    expect(workspace.list(folder), folder).toHaveLength(status === 'succeeded' ? 1 : 0)
  return output
}

it('deploys a working model although the training node is killed', async () => {
  const { stdout, stderr } = await runExample(['--kill-node'], 'succeeded')
  expect(stdout).toContain('"recommendation":{"customer":"c0","product":"tent"}')
  expect(stderr).toMatch(new RegExp(`train +succeeded .* on (?!${/Killed (n\d)/.exec(stdout)?.[1]})`))
})

it('succeeds without flags', { tags: ['soak'] }, async () => {
  expect((await runExample([], 'succeeded')).stdout).toContain('"rows":240')
})

it.each(['--fail-deploy', '--fail-deploy --kill-node'])(
  'rolls back in order with %s',
  { tags: ['soak'] },
  async (flags) => {
    await runExample(flags.split(' '), 'compensated')
    const receipts = workspace.readAll('receipts').toSorted((left, right) => left.at - right.at)
    const undone = receipts.flatMap(({ key }) => /(encrypt|train|clean|store):compensate/.exec(key)?.[1] ?? [])
    expect(undone).toEqual(['encrypt', 'train', 'clean', 'store'])
  },
)

it('has one effect per idempotency key, even if the receipt is lost', async () => {
  const client = new Client({ name: 'test', version: '1' })
  const args = ['--import', 'tsx', 'examples/pipeline/servers/security.ts']
  await client.connect(new StdioClientTransport({ command: process.execPath, args, env: { PIPELINE_WORKSPACE: dir } }))
  onTestFinished(() => client.close())
  const authorize = (key) =>
    client.callTool({ name: 'authorize', arguments: { subject: 'a' }, _meta: { 'quorate/idempotencyKey': key } })

  const first = await authorize('one')
  workspace.remove('receipts')
  expect(await Promise.all([authorize('one'), authorize('one')])).toEqual([first, first])
  await authorize('two')
  expect(workspace.list('grants')).toHaveLength(2)
  // A late attempt must not bring back what a compensation removed.
  workspace.remove('grants')
  expect([await authorize('one'), workspace.list('grants')]).toEqual([first, []])
})
