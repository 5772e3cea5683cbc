import { execFile } from 'node:child_process'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { promisify } from 'node:util'
import { Client } from '@modelcontextprotocol/sdk/client/index.js'
import { StdioClientTransport } from '@modelcontextprotocol/sdk/client/stdio.js'
import { beforeEach, expect, it, onTestFinished } from 'vitest'
import { Workspace } from '../../../examples/pipeline/workspace.ts'

const undoable = ['integration/webhooks', 'notification/alerts', 'storage/raw', 'storage/backups', 'security/grants']
let dir
let workspace
beforeEach(() => {
  dir = mkdtempSync(path.join(tmpdir(), 'quorate-example-'))
  workspace = new Workspace(dir)
  return () => rmSync(dir, { recursive: true, force: true })
})

async function runExample(flags, status) {
  const args = ['scripts/example.ts', '--dir', dir, ...flags]
  const output = await promisify(execFile)(process.execPath, args, {
    timeout: flags.includes('--large') ? 880_000 : 170_000,
  })
  expect(output.stdout).toContain(`(recommender, ${status})`)
  expect(output.stdout.includes('SIGKILL')).toBe(flags.includes('--kill-node'))
  expect(workspace.readAll('notification/outbox')).toEqual([{ to: 'ml-team', text: expect.stringContaining(status) }])
  expect(workspace.list('security/access-log')).toHaveLength(1)
  expect(workspace.list('compute/jobs')).toEqual([])
  for (const folder of [...undoable, 'endpoint/events'])
    expect(workspace.list(folder), folder).toHaveLength(status === 'succeeded' ? 1 : 0)
  return output
}

it('deploys a working model although the training node is killed', async () => {
  const { stdout, stderr } = await runExample(['--kill-node'], 'succeeded')
  expect(stdout).toContain('"recommendation":{"customer":"c0","product":"tent"}')
  expect(stderr).toMatch(new RegExp(`train +succeeded .* on (?!${/Killed (n\d)/.exec(stdout)?.[1]})`))
})

it('moves the real sizes across the nodes although one is killed', { timeout: 900_000 }, async () => {
  const { stdout, stderr } = await runExample(['--large', '--kill-node'], 'succeeded')
  expect(stdout).toMatch(/"dataBytes":850\d{5},"modelBytes":125000000/)
  expect(stdout).toContain('"product":"tent"')
  expect(new Set(stderr.match(/ on n\d/g)).size).toBe(3)
})

it('succeeds without flags', async () => {
  expect((await runExample([], 'succeeded')).stdout).toContain('"rows":240')
})

it.each(['--fail-deploy', '--fail-deploy --kill-node'])('rolls back in order with %s', async (flags) => {
  await runExample(flags.split(' '), 'compensated')
  const receipts = ['integration', 'compute', 'storage']
    .flatMap((server) => workspace.readAll(`${server}/receipts`))
    .toSorted((left, right) => left.at - right.at)
  const undone = receipts.flatMap(({ key }) => /(train|store):compensate/.exec(key)?.[1] ?? [])
  expect(undone).toEqual(['train', 'store'])
})

it('has one effect per idempotency key, even if the receipt is lost', async () => {
  const client = new Client({ name: 'test', version: '1' })
  const args = ['examples/pipeline/servers/security.ts']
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
