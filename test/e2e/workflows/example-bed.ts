/** Runs the example pipeline in a folder of its own for each test. */
import { execFile } from 'node:child_process'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { promisify } from 'node:util'
import { beforeEach, expect } from 'vitest'
import { Workspace } from '../../../examples/pipeline/workspace.ts'

const undoable = ['integration/webhooks', 'notification/alerts', 'storage/raw', 'storage/backups', 'security/grants']
export let dir
export let workspace
beforeEach(() => {
  dir = mkdtempSync(path.join(tmpdir(), 'quorate-example-'))
  workspace = new Workspace(dir)
  return () => rmSync(dir, { recursive: true, force: true })
})

export async function runExample(flags, status) {
  const args = ['scripts/example.ts', '--dir', dir, ...flags]
  const output = await promisify(execFile)(process.execPath, args, {
    timeout: flags.includes('--large') ? 880_000 : 280_000,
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

export async function expectRollback(...flags: string[]): Promise<void> {
  await runExample(['--fail-deploy', ...flags], 'compensated')
  const receipts = ['integration', 'compute', 'storage']
    .flatMap((server) => workspace.readAll(`${server}/receipts`))
    .toSorted((left, right) => left.at - right.at)
  const undone = receipts.flatMap(({ key }) => /(train|store):compensate/.exec(key)?.[1] ?? [])
  expect(undone).toEqual(['train', 'store'])
}
