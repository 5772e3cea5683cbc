import { expect, it } from 'vitest'
import { entryFrom } from '../../src/cli/commands/servers/server-entry.ts'
import { parseServerEntry } from '../../src/config/server-entry.ts'
import { entryOf, fieldsOf } from '../../src/dashboard/core/server-entry.ts'
import { hasSameCode } from '../../src/features/security/trust/core/server-rule.ts'
import { toPolicy } from '../../src/model/server/server-policy.ts'

const entry = { command: 'desk', listen: { port: 8000 } }

it('gives a command that listens a sandbox and the default path', () => {
  const { server, written } = parseServerEntry('desk', entry)
  expect(server).toMatchObject({ listen: { port: 8000, path: '/mcp' }, sandbox: { network: 'proxy' } })
  expect(written).toEqual({ ...entry, sandbox: true })
})

it('adds nothing to the stored policy of another command', () => {
  expect(toPolicy(parseServerEntry('desk', { command: 'desk' }).server)).not.toHaveProperty('listen')
})

it('counts the port and the path as code', () => {
  for (const listen of [{ port: 9000 }, { port: 8000, path: '/admin' }, undefined])
    expect(hasSameCode(entry, { ...entry, listen })).toBe(false)
})

it.each([
  [{ sandbox: false }, 'remove sandbox: false'],
  [{ sandbox: { network: 'host' } }, 'remove sandbox.network: host'],
  [{ command: null, url: 'https://desk.example.org' }, 'does not apply to a server with url'],
  [{ listen: {} }, 'listen.port'],
  [{ listen: 0 }, 'from 1 to 65535'],
  [{ listen: 'localhost:3000' }, 'a port such as 8000'],
  [{ listen: 80.5 }, 'a port such as 8000'],
  [{ listen: { port: 65_536 } }, 'from 1 to 65535'],
  [{ listen: { port: 8000, path: '@example.org/mcp' } }, 'a path that starts with /'],
])('refuses %j', (keys, message) => {
  expect(() => parseServerEntry('desk', { ...entry, ...keys })).toThrow(message)
})

it('reads --listen', async () => {
  const read = async (listen: string) => (await entryFrom({ env: {} }, 'desk', { target: [], listen })).listen
  expect(await read('8000')).toEqual({ port: 8000, path: '/mcp' })
  expect(await read('8000/v1/sse')).toEqual({ port: 8000, path: '/v1/sse' })
  await expect(read('localhost:8000')).rejects.toThrow('for example 8000 or 8000/sse')
})

it("sets and removes the key in the dashboard's form", () => {
  const edit = (before, port: string) =>
    entryOf(before, { ...fieldsOf(before), 'listen.port': port }, { isCommand: true })
  expect(edit({ command: 'desk' }, '8000')).toEqual(entry)
  expect(edit({ command: 'desk', listen: { port: 8000, path: '/sse' } }, '')).toEqual({ command: 'desk' })
})

it.each([
  [3000, '/mcp'],
  ['3000', '/mcp'],
  ['3000/sse', '/sse'],
])('reads the short form %j, and stores the map that older nodes know', (listen, path) => {
  const { server, written } = parseServerEntry('desk', { ...entry, listen })
  expect(server).toMatchObject({ listen: { port: 3000, path }, sandbox: { network: 'proxy' } })
  expect(written.listen).toEqual({ port: 3000, path })
})
