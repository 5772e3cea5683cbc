import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { afterAll, expect, it } from 'vitest'
import { entryFrom } from '../../src/cli/commands/servers/server-entry.ts'
import { zipOf } from '../features/servers/packages/archives.ts'

const folder = mkdtempSync(path.join(tmpdir(), 'quorate-server-file-'))
afterAll(() => rmSync(folder, { recursive: true }))

function read(document, options = {}) {
  const file = path.join(folder, 'file.json')
  writeFileSync(file, JSON.stringify(document, null, 2))
  return entryFrom({ env: {}, stderr: { write: () => true } }, 'db', { file, target: [], ...options })
}

it.each([
  { command: 'db' },
  { mcpServers: { db: { command: 'db' }, broken: { command: 'x', enabled: 'perhaps' } } },
  { mcpServers: [{ name: 'db', command: 'db' }] },
  { extensions: { db: { cmd: 'db' } } },
  { context_servers: { db: { command: { path: 'db' } } } },
])('finds the entry in %j', async (document) => {
  expect(await read(document)).toEqual({ command: 'db' })
})

it("applies the restrictions in the rest of a client's file", async () => {
  const entry = await read({ mcpServers: { db: { command: 'db' } }, permissions: { deny: ['mcp__db__drop'] } })
  expect(entry.deny).toEqual({ tools: ['drop'] })
})

it('names the servers of a file that lacks the entry, and the line of a mistake', async () => {
  await expect(read({ servers: { web: { command: 'x' } } })).rejects.toThrow('its servers are web')
  await expect(read({ servers: { db: { command: 'x', enabled: 1 } } })).rejects.toThrow('file.json:5:')
})

it('completes a server.json from the flags', async () => {
  const environmentVariables = [{ name: 'KEY', isRequired: true }]
  const packages = [{ registryType: 'npm', identifier: 'db', version: '1.0.0', environmentVariables }]
  await expect(read({ packages })).rejects.toThrow('-e KEY=VALUE')
  expect(await read({ packages }, { env: ['KEY=${credential:key}'] })).toEqual({
    command: 'npx',
    args: ['-y', 'db@1.0.0'],
    env: { KEY: '${credential:key}' },
  })
})

it("takes a README's block as an argument, and its only server for a new one", async () => {
  const target = ['{"mcpServers": {"web": {"command": "x"}}}']
  expect(await read({}, { target, isNew: true })).toEqual({ command: 'x' })
})

it.each([
  ['plain', '', ''],
  ['signed', '', 'MCPB_SIG_V1 a signature MCPB_SIG_END'],
  ['zipped with its folder on Windows', 'db\\', ''],
])('reads the manifest of a bundle that is %s', async (_kind, top, signature) => {
  const text = `\uFEFF${JSON.stringify({ name: 'db', server: { type: 'node', entry_point: 'main.js' } })}\r\n`
  const file = path.join(folder, 'db.mcpb')
  writeFileSync(file, Buffer.concat([zipOf([{ path: `${top}manifest.json`, text }]), Buffer.from(signature)]))
  expect(await read({}, { file })).toEqual({ command: 'node', args: ['main.js'], env: {} })
})
