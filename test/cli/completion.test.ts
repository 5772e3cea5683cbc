import { spawnSync } from 'node:child_process'
import { afterAll, beforeAll, expect, it } from 'vitest'
import { similarNames } from '../../src/cli/help/suggestions.ts'
import { FakeNode, refuse, runAgainst } from './fake-node.ts'

const node = new FakeNode()
let url = ''
const run = (...args: string[]) => runAgainst(url, args)
const named = (...names: string[]) => names.map((name) => ({ name }))

beforeAll(async () => {
  url = await node.open()
  node.answers.set('GET /v1/servers', {
    body: { servers: named('sql', 'search', 'memory').map((each) => ({ ...each, replicas: [{ node: 'n1' }] })) },
  })
  node.answers.set('GET /v1/tools', { body: { tools: named('sql__query', 'sql__execute', 'sql__$(id)') } })
  node.answers.set('GET /v1/members', { body: { members: [{ id: 'n1' }, { id: 'edge' }] } })
  node.answers.set('GET /v1/workflows', { body: { workflows: named('report') } })
  node.answers.set('GET /v1/groups', { body: { groups: named('support') } })
  node.answers.set('GET /v1/settings', refuse(403, 'denied'))
  node.answers.set('GET /v1/keys', refuse(403, 'denied'))
  node.answers.set('GET /v1/keys/ada/holdings', refuse(403, 'denied'))
  node.answers.set('POST /v1/changes/preview', refuse(403, 'denied'))
})
afterAll(() => node.close())

it.each([
  ['sta', 'start status'],
  ['_', ''],
  ['server vol', 'volume'],
  ['help server vol', 'volume'],
  ['--json server volume ex', 'export'],
  ['status --w', '--watch'],
  ['completion ', 'bash zsh fish'],
  ['server list --health un', 'unhealthy unknown'],
  ['server list --health=he', 'healthy'],
  ['server show s', 'sql search'],
  ['server logs --limit 5 m', 'memory'],
  ['server logs memory --node ', 'n1 edge'],
  ['server show sql ', ''],
  ['server add s', ''],
  ['server add m -- npx --', ''],
  [`tool call --args '{"a": 1}' sql__`, 'sql__query sql__execute'],
  ['run list --workflow ', 'report'],
  ['client install cursor --group s', 'support'],
  ['raft transfer e', 'edge'],
  ['key revoke ', ''],
  ['kv get ', ''],
])('completes "quorate %s" with "%s"', async (line, expected) => {
  const { code, stdout, stderr } = await run('__complete', '--', `quorate ${line}`)
  expect([code, stderr, stdout.match(/^\S+/gm)?.join(' ') ?? '']).toEqual([0, '', expected])
})

it('completes names from the node that the line names', async () => {
  const line = `quorate server show --url=${url} m`
  expect((await runAgainst('http://127.0.0.1:1', ['__complete', '--', line])).stdout).toBe('memory\n')
})

it('prints a bash script that passes the line up to the cursor and reads the names', async () => {
  const script = String.raw`${(await run('completion', 'bash')).stdout}
    quorate() { printf '%s\tabout\n' "$@"; }
    COMP_LINE='quorate server sh --json' COMP_POINT=17 _quorate
    printf '%s|' "$${'{'}COMPREPLY[@]}"`
  expect(spawnSync('bash', ['-c', script], { encoding: 'utf8' }).stdout).toBe('__complete|--|quorate server sh|')
})

it.each([
  ['tool call sql__qeury', 'POST /v1/tools/sql__qeury/call', 'sql__qeury', '; did you mean sql__query?'],
  ['server show memroy', 'GET /v1/servers/memroy', 'memroy', '; did you mean memory?'],
  ['server logs sql --node egde', 'GET /v1/servers/sql/logs', 'egde', '; did you mean edge?'],
  ['workflow show Report', 'GET /v1/workflows/Report', 'Report', '; did you mean report?'],
  ['group show suport', 'GET /v1/groups/suport', 'suport', '; did you mean support?'],
  ['server show weather', 'GET /v1/servers/weather', 'weather', ''],
  ['server remove memroy', 'DELETE /v1/servers/memroy', 'memroy', ''],
  ['workflow delete Report', 'DELETE /v1/workflows/Report', 'Report', ''],
  ['group delete suport', 'DELETE /v1/groups/suport', 'suport', ''],
  ['node remove n3', 'DELETE /v1/nodes/n3', 'n3', ''],
  ['node replace n3', 'POST /v1/nodes/n3/replace', 'n3', ''],
  ['raft remove n3', 'DELETE /v1/raft/members/n3', 'n3', ''],
  ['key revoke ada', 'DELETE /v1/keys/ada', 'ada', ''],
])('suggests a name for: %s', async (line, route, typed, suggestion) => {
  node.answers.set(route, refuse(404, 'not-found', { message: `no ${typed}` }))
  expect(await run(...line.split(' '))).toEqual({ code: 3, stdout: '', stderr: `error: no ${typed}${suggestion}\n` })
})

it.each([
  ['query', ['sql__query', 'docs__query']],
  ['sql.query', ['sql__query']],
  ['sql_query', ['sql__query']],
  ['sq__query', ['sql__query']],
  ['sql__query', []],
  ['sql__delete', []],
])('finds the tools that are similar to %s', (typed, expected) => {
  expect(similarNames(typed, ['sql__query', 'docs__query', 'sql__execute'])).toEqual(expected)
})
