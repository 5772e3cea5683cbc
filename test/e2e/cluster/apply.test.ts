import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { afterAll, beforeAll, expect, it } from 'vitest'
import { startLocalCluster, type LocalCluster } from '../../../scripts/lib/local-cluster.ts'
import { fixture } from '../server-api.ts'
import { tryCli } from '../built-cli.ts'

const folder = mkdtempSync(path.join(tmpdir(), 'quorate-apply-'))
let cluster: LocalCluster

beforeAll(async () => {
  cluster = await startLocalCluster({ nodes: 1, config: { registry: { allowCommands: true } } })
}, 120_000)

afterAll(async () => {
  await cluster?.stop()
  rmSync(folder, { recursive: true })
})

const quorate = (...args: string[]) => tryCli(['--url', cluster.nodes[0].url, ...args])

function apply(mcpServers: object, ...flags: string[]) {
  const file = path.join(folder, 'team.json')
  writeFileSync(file, JSON.stringify({ mcpServers, groups: { all: { include: ['*'] } } }))
  return quorate('apply', file, ...flags)
}

it('checks, applies, exports, and fails after a rollback', { timeout: 120_000 }, async () => {
  const echo = { ...fixture('echo'), rollout: { healthyMs: 100 } }
  expect(await apply({ echo }, '--check')).toMatchObject({
    code: 1,
    stdout: expect.stringContaining('+ add server echo'),
  })
  expect(await apply({ echo: { ...echo, timeoutMs: 'soon' } })).toMatchObject({ code: 2, stdout: '' })
  expect(JSON.parse((await apply({ echo }, '--json')).stdout)).toMatchObject({ owner: 'team.json', applied: true })

  const failed = await apply({ echo: { ...echo, args: ['-e', 'process.exit(2)'] } })
  expect(failed).toMatchObject({ code: 1, stderr: expect.stringContaining('server echo is back at version 1') })

  const exported = path.join(folder, 'exported.yaml')
  writeFileSync(exported, (await quorate('export')).stdout)
  expect(await quorate('apply', exported, '--check')).toMatchObject({ code: 0, stdout: 'no changes\n' })

  expect(await apply({ echo }, '--check', '--strict')).toMatchObject({ code: 0 })
  await quorate('server', 'add', 'stray', '--', echo.command, ...echo.args)
  const stderr = expect.stringContaining('declared in no files: server stray')
  expect(await apply({ echo }, '--check')).toMatchObject({ code: 0, stderr })
  expect(await apply({ echo }, '--check', '--strict')).toMatchObject({ code: 1, stderr })
})

it('names a value that may be a secret, but does not fail --strict for it', async () => {
  const shop = { url: 'http://127.0.0.1:1/shop', api: {}, headers: { 'X-Account': 'acct_1032D82eZvKYlo2C' } }
  const stderr = expect.stringContaining('may be a secret')
  expect(await apply({ shop }, '--dry-run', '--strict')).toMatchObject({ code: 0, stderr })
})

it('prunes only with consent, and keeps the volume', { timeout: 120_000 }, async () => {
  const notes = { ...fixture('volume-server'), volume: true }
  const run = (tool: string, code: string) =>
    quorate('tool', 'call', `notes__${tool}`, '--args', JSON.stringify({ code }))
  await apply({ notes }, '--prune', '--yes')
  await run('write', 'fs.writeFileSync(dir + "/note", "kept")')

  expect(await apply({}, '--prune')).toMatchObject({ code: 1, stderr: expect.stringContaining('add --yes') })
  expect(await apply({}, '--prune', '--yes')).toMatchObject({
    code: 0,
    stderr: expect.stringMatching(
      /in volumes unreachable; .*an admin can undo that with "quorate server restore notes"; the cluster keeps them.*\nremoved server notes\n$/,
    ),
  })
  expect((await apply({ notes })).stdout).toContain('+ add server notes')
  expect((await run('read', 'return fs.readFileSync(dir + "/note", "utf8")')).stdout).toContain('kept')
})

it("asks before a volume replaces the node's home, in apply and in server update", { timeout: 120_000 }, async () => {
  const homely = { ...fixture('echo'), state: 'stateless', rollout: { healthyMs: 100 } }
  const file = path.join(folder, 'homely.json')
  const applyAs = (entry, ...flags) => {
    writeFileSync(file, JSON.stringify({ mcpServers: { homely: entry } }))
    return quorate('apply', file, ...flags)
  }
  const refusal = {
    code: 1,
    stderr: expect.stringMatching(/its node's home.*server volume import homely FILE"[^]*--yes/),
  }
  const withVolume = { ...homely, state: undefined, volume: { home: true } }
  expect(await applyAs(homely)).toMatchObject({ code: 0 })

  expect(await quorate('server', 'update', 'homely', '--volume')).toMatchObject(refusal)
  expect(await applyAs(withVolume)).toMatchObject(refusal)
  expect(await applyAs(withVolume, '--yes')).toMatchObject({ code: 0 })
  expect(await applyAs({ ...withVolume, timeoutMs: 5000 })).toMatchObject({ code: 0 })
})
