import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { afterAll, expect, it } from 'vitest'
import { entryFrom } from '../../src/cli/commands/server-entry.ts'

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
