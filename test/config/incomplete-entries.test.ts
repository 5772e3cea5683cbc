import { expect, it } from 'vitest'
import { parse } from 'yaml'
import { loadConfig, loadConfigObject } from '../../src/config/load.ts'
import { incompleteEntriesOf } from '../../src/config/servers.ts'
import { incompleteEntryWarnings } from '../../src/model/server/incomplete-entry.ts'

const env = { DATABASE_URL: 'postgres://app:pw@private.example.org/shop' }
function warningsOf(mcpServers): string[] {
  return incompleteEntryWarnings(
    incompleteEntriesOf(loadConfigObject({ mcpServers }, { needsSecret: false, env }).config),
  )
}
const npx = (name, ...args) => ({ command: 'npx', args: ['-y', `@modelcontextprotocol/server-${name}`, ...args] })
const memory = npx('memory')

it.each(
  Object.entries({
    'a sandbox and a volume for each user': {
      ...memory,
      sandbox: true,
      volume: { per: 'principal', home: true },
      isolation: 'principal',
    },
    "the team's volume": {
      ...memory,
      env: { MEMORY_FILE_PATH: '${QUORATE_VOLUME}/memory.jsonl' },
      sandbox: true,
      volume: true,
    },
    'a folder that all share': {
      ...npx('filesystem', '/srv/files'),
      sandbox: { write: ['/srv/files'] },
      isolation: 'shared',
    },
    'no sandbox, on purpose': { command: 'uvx', args: ['mcp-server-time'], sandbox: false, isolation: 'shared' },
    'an exclusive placement': {
      command: 'uvx',
      args: ['mcp-server-sqlite'],
      sandbox: false,
      placement: { exclusive: true },
    },
    'a browser for each session': { command: 'npx', args: ['@playwright/mcp'], sandbox: false, isolation: 'session' },
    'the defaults, written out': { ...npx('everything'), sandbox: false, isolation: 'auto' },
    'a container': {
      command: 'docker',
      args: ['run', '-i', '--rm', 'mcp/fetch'],
      sandbox: false,
      isolation: 'principal',
    },
    "VS Code's sandbox": { ...memory, sandboxEnabled: true, isolation: 'principal' },
    'a command that listens, and so has a sandbox': { command: 'server', listen: { port: 3000 }, isolation: 'shared' },
    'a URL': { url: 'https://mcp.example.org/mcp' },
    'an HTTP API': { url: 'https://api.example.org/v1', api: true },
    'a disabled command': { ...memory, disabled: true },
  }),
)('accepts %s', (_, entry) => expect(warningsOf({ entry })).toEqual([]))

it.each([
  ['whether it has a sandbox, or whose data it keeps', memory],
  [
    'whether it has a sandbox, or whose data it keeps',
    { ...memory, volume: false, placement: { replicas: 2, where: { 'a/b': '1' } } },
  ],
  ['whether it has a sandbox, or whose data it keeps', npx('postgres', 'postgres://db.example.org:5432/shop')],
  ['whether it has a sandbox', { ...memory, isolation: 'session' }],
  ['whether it has a sandbox', { ...memory, volume: true }],
  ['whether it has a sandbox', { ...memory, placement: { exclusive: true } }],
  ['whose data it keeps', { ...memory, sandbox: false }],
  ['whose data it keeps', { ...memory, sandbox: { read: ['/srv/notes'] }, env: { HOME: '/srv/notes' } }],
])('names what is missing (%s), and prints two blocks that complete the entry', (missing, entry) => {
  const [first, ...blocks] = warningsOf({ entry })[0].split(/^#.*$/m)
  expect(first).toContain(`server entry serves only admins, because its entry does not say ${missing}. `)
  expect(blocks).toHaveLength(2)
  for (const block of blocks) expect(warningsOf({ entry: { ...entry, ...parse(block) } })).toEqual([])
})

it('advises the keys of "server add", or else to share', () => {
  const [, separate, shared] = warningsOf({ memory })[0].split(/^#.*$/m)
  expect(parse(separate)).toMatchObject({
    sandbox: true,
    package: true,
    isolation: 'principal',
    volume: { per: 'principal' },
  })
  expect(parse(shared)).toEqual({ sandbox: false, isolation: 'shared' })
})

it('prints the same advice once, and no value of a variable', () => {
  const warnings = warningsOf({ a: npx('postgres', '${DATABASE_URL}'), b: memory })
  expect(warnings).toEqual([expect.stringContaining('servers a, b serve only admins')])
  expect(warnings[0]).not.toContain('private.example.org')
})

it('finds none in the example file', () => {
  const { config } = loadConfig({ file: 'cluster.example.yaml' })
  expect(incompleteEntriesOf(config)).toEqual([])
  expect(Object.values(config.mcpServers).filter(({ sandbox }) => sandbox !== null)).toEqual([])
})
