import { Client } from '@modelcontextprotocol/sdk/client/index.js'
import { StdioClientTransport } from '@modelcontextprotocol/sdk/client/stdio.js'
import { expect, it, onTestFinished } from 'vitest'
import { dir, expectRollback, runExample, workspace } from './example-bed.ts'

it('deploys a working model although the training node is killed', async () => {
  const { stdout, stderr } = await runExample(['--kill-node'], 'succeeded')
  expect(stdout).toContain('"rows":240')
  expect(stdout).toContain('"recommendation":{"customer":"c0","product":"tent"}')
  expect(stderr).toMatch(new RegExp(`train +succeeded .* on (?!${/Killed (n\d)/.exec(stdout)?.[1]})`))
})

it('rolls back in order if the deployment fails', () => expectRollback())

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
