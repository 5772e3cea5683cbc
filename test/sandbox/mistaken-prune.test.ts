/** A CI run prunes the published memory server, which saves beside its code, and an admin undoes that. */
import { existsSync, mkdirSync, readdirSync, writeFileSync } from 'node:fs'
import { buildSync } from 'esbuild'
import { beforeAll, expect, it } from 'vitest'
import { repositoryRoot } from '../../scripts/lib/node-process.ts'
import { apiKeysOf, keyOf, sendUntil } from '../e2e/security/principals.ts'
import {
  cluster,
  publish,
  quorateWith,
  registry,
  running,
  scratch,
  token,
  usePackageCluster,
} from '../e2e/servers/package-bed.ts'
import { admin, run, succeeds } from '../e2e/servers/user-volume-bed.ts'

const apiKeys = apiKeysOf({ admin: 'admin', ci: 'operator', ada: 'client', bob: 'client', cy: 'client' })
usePackageCluster(() => ({ config: { registry: { allowCommands: true }, auth: { apiKeys } } }))

const name = '@modelcontextprotocol/server-memory'
const memory = { command: 'npx', args: ['-y', name], env: { NPM_TOKEN: token }, sandbox: true, volume: false }
const other = { command: 'node', disabled: true }
const users = ['ada', 'bob']

beforeAll(() => {
  const entryPoints = [`${repositoryRoot}/node_modules/${name}/dist/index.js`]
  const [{ text }] = buildSync({ entryPoints, write: false, bundle: true, platform: 'node', format: 'esm' }).outputFiles
  registry.publish(
    { name, version: '1.0.0', type: 'module', bin: { 'mcp-server-memory': 'dist/index.js' } },
    { 'dist/index.js': text },
  )
})

async function ciApplies(mcpServers: object, ...flags: string[]): Promise<string> {
  mkdirSync(`${scratch}/cluster`, { recursive: true })
  writeFileSync(`${scratch}/cluster/servers.json`, JSON.stringify({ mcpServers }))
  const { code, stdout, stderr } = await quorateWith(
    { QUORATE_API_KEY: keyOf('ci') },
    'apply',
    `${scratch}/cluster`,
    '--prune',
    '--yes',
    ...flags,
  )
  expect(code, stderr).toBe(0)
  return stdout + stderr
}

const call = (who: string, tool: string, input = {}) =>
  sendUntil(running(), who, `POST /tools/memory__${tool}/call`, ({ result }) => result !== undefined, {
    arguments: input,
  })
const notesOf = async (who: string) =>
  (await call(who, 'read_graph')).result.structuredContent.entities.map((entity) => entity.name)

it(
  "undoes a prune, also after the server was added again, and moves a user's notes",
  { timeout: 480_000 },
  async () => {
    // Undoes the prune with every user's notes.
    await ciApplies({ memory, other })
    for (const who of users)
      await call(who, 'create_entities', { entities: [{ name: who, entityType: 'note', observations: [] }] })
    expect(await ciApplies({ other })).toMatch(/files of 2 users.*server restore memory/)
    // The sweep has run once the code that the users shared is gone.
    await expect.poll(() => copies().length).toBe(users.length)
    expect(await succeeds('server', 'list', '--removed')).toMatch(/memory\s.*key:ci.*2 users/)
    await succeeds('server', 'restore', 'memory')
    await ciApplies({ memory, other }, '--take-over')
    for (const who of users) expect(await notesOf(who)).toEqual([who])

    // Asks before it gives the notes to a server that CI has added again.
    await ciApplies({ other })
    await ciApplies({ memory, other })
    expect(await notesOf('ada')).toEqual([])
    expect((await admin('server', 'restore', 'memory')).stderr).toMatch(/added again by key:ci.*add --yes/s)
    await succeeds('server', 'restore', 'memory', '--yes')
    for (const who of users) expect(await notesOf(who)).toEqual([who])

    // Gives a user's notes to a successor.
    expect((await admin('person', 'transfer', 'ada', 'cy')).stderr).toMatch(
      /key:ada -> key:cy: memory.*logins.*add --yes/s,
    )
    await succeeds('person', 'transfer', 'ada', 'cy', '--yes')
    expect([await notesOf('ada'), await notesOf('cy')]).toEqual([[], ['ada']])
  },
)

it.for([
  ['a home', '--sandbox', `process.env.HOME + '/data'`],
  ['a shipped file in a whole copy', '--no-sandbox', `here + 'data'`],
])('moves %s to a namesake, and on to a successor', async ([, flag, file]) => {
  const add = () =>
    succeeds(
      'server',
      'add',
      'notes',
      flag,
      '--set',
      'volume=false',
      '-e',
      `NPM_TOKEN=${token}`,
      '--',
      'npx',
      '-y',
      'notes',
    )
  const read = (who) => run(who, `return fs.existsSync(${file}) ? fs.readFileSync(${file}, 'utf8') : ''`)
  publish('notes', '1.0.0', {}, { data: '' })
  await add()
  await run('ada', `fs.writeFileSync(${file}, 'hers')`)
  await succeeds('server', 'remove', 'notes')
  await add()
  expect([await read('ada'), await read('cy')]).toEqual(['', ''])
  await succeeds('server', 'restore', 'notes', '--yes')
  expect(await read('ada')).toBe('hers')
  await succeeds('person', 'transfer', 'ada', 'cy', '--yes')
  expect(await read('cy')).toBe('hers')
  await succeeds('server', 'remove', 'notes')
  await succeeds('server', 'volume', 'delete', 'notes', '--user', 'cy', '--yes')
  expect(await succeeds('server', 'list', '--removed')).not.toMatch(/notes.*user/)
})

function copies(): string[] {
  return cluster.nodes
    .map(({ dataDir }) => `${dataDir}/packages/memory`)
    .flatMap((folder) => (existsSync(folder) ? readdirSync(folder) : []))
}
