/**
 * Plants a secret in each form, lets servers quote them wherever they can, and searches every output of two real nodes.
 * The operations come from their declarations, so a new one fails this test until it is read, or excused in inputs.ts.
 */
import { setMaxListeners } from 'node:events'
import { mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { setTimeout } from 'node:timers/promises'
import { afterAll, beforeAll, expect, it } from 'vitest'
import { startLocalCluster } from '../../../../scripts/lib/local-cluster.ts'
import { declaredOperations } from '../../../../scripts/lib/references/http-api.ts'
import { encodeRequest } from '../../../../src/api/client/request.ts'
import { waitFor } from '../../../wait.ts'
import { execCli } from '../../built-cli.ts'
import { storedText } from '../../stored-text.ts'
import { apiKeysOf, keyOf } from '../principals.ts'
import { excused, failing, inputsOf } from './inputs.ts'
import { startOutside } from './outside.ts'
import {
  allowances,
  nodeEnvironment,
  planted,
  roles,
  sections,
  serverEntries,
  storedSettings,
  workflows,
} from './plants.ts'

const dir = mkdtempSync(path.join(tmpdir(), 'quorate-sweep-'))
const ledger = path.join(dir, 'ledger')
const outputs = new Map<string, string>()
const record = (output: string, text: string) => outputs.set(output, (outputs.get(output) ?? '') + text)
const operations = await declaredOperations()
const excusedNames = Object.values(excused).flatMap((names) => names.split(/\s+/))
const read = new Set<string>()
const streams = new AbortController()
setMaxListeners(0, streams.signal)
const outside = await startOutside(record)
const servers = serverEntries(outside.url, ledger)
const found = { servers: Object.values(servers).flatMap(Object.keys), runs: [], sessions: [] }
let cluster

const headersOf = (role) => ({ authorization: `Bearer ${keyOf(role)}`, 'x-user-token': planted['forwarded'] })

/** A stream of events stays open, and is recorded until the end. */
async function invoke(name: string, input = {}, role = 'admin') {
  const {
    path: target,
    headers,
    ...request
  } = encodeRequest(
    operations.find((each) => each.name === name),
    input,
  )
  const options = { ...request, headers: { ...headers, ...headersOf(role) } }
  const response = await fetch(cluster.nodes[0].url + target, options)
  const output = `${name} as ${role}`
  if (response.ok || (failing.includes(name) && response.status >= 500)) read.add(name)
  record(output, JSON.stringify([...response.headers]))
  if (response.headers.get('content-type')?.includes('event-stream')) {
    const sink = new WritableStream({ write: (chunk) => void record(output, Buffer.from(chunk).toString()) })
    response.body.pipeTo(sink, { signal: streams.signal }).catch(() => undefined)
    return {}
  }
  const text = await response.text()
  record(output, text)
  return { ...(text.startsWith('{') && JSON.parse(text)), refusal: response.ok ? undefined : text }
}

async function must(name: string, input = {}, role = 'admin') {
  const answer = await invoke(name, input, role)
  expect(answer.refusal, name).toBeUndefined()
  return answer
}

function until(name: string, input: object, condition: (answer) => unknown) {
  let answer
  const probe = async () => {
    answer = await invoke(name, input)
    return Boolean(condition(answer)) || setTimeout(250, false)
  }
  return waitFor(() => `${name} ${JSON.stringify([input, answer?.replicas ?? answer])}`, probe, 120_000)
}

async function plant() {
  await must('credential.set', { name: 'licence', value: planted['stored'] })
  await must('settings.update', { sections: storedSettings(outside.url) })
  for (const [name, entry] of Object.entries({ ...servers.working, ...servers.failing }))
    await must('server.add', { name, ...entry, circuitBreaker: { enabled: false }, retry: { maxAttempts: 1 } })
  for (const role of roles)
    await must('credential.setPersonal', { name: 'account', value: planted['personal'], personal: true }, role)
  for (const name of found.servers)
    await until('server.show', { name }, (view) =>
      name in servers.failing
        ? (view.install?.error ?? view.replicas.some(({ reason }) => /I have|exited|400/.test(reason)))
        : view.isServing,
    )
  for (const [name, definition] of Object.entries(workflows))
    await must('workflow.apply', { name, definition: JSON.stringify(definition) })
  await must('workflow.webhook-secret', { name: 'fails', secret: planted['webhook'] })
  await must('group.apply', { name: 'all', definition: '{"include":["*"]}' })
  await must('kv.put', { key: 'stage', value: 'production' })
  for (const name of ['spare', 'leaver']) await must('key.create', { name, roles: ['client'] })
  found.tokens = [(await must('token.create')).id]
}

const secretArguments = {
  password: planted['named-argument'],
  dsn: `app:${planted['dsn-in-call']}@tcp(db)/shop`,
  source: `Server=tcp:db,1433;Password=P@${planted['after-at-in-call']}`,
}
const callsOf = (server: string): [string, object][] =>
  server.startsWith('api')
    ? [200, 302, 404, 500].map((status) => ['get', { query: { status } }])
    : [
        ['work', {}],
        // A user may get their own value back.
        ...(server.endsWith('-personal') ? [] : [['reveal', {}]]),
        ['fail', secretArguments],
        ['throw', secretArguments],
        ['unlock', { pin: planted['write-only'] }],
      ]

async function work() {
  for (const server of found.servers.filter((name) => !(name in servers.failing)))
    for (const [tool, given] of callsOf(server))
      await invoke(
        'tool.call',
        { name: `${server}__${tool}`, arguments: given, idempotencyKey: crypto.randomUUID() },
        'client',
      )
  for (const round of [1, 2])
    await invoke(
      'tool.call',
      { name: 'stdio__held', arguments: { pin: planted['write-only'], round }, timeoutMs: 2000 },
      'client',
    )
  for (const [name, { inputs }] of Object.entries(workflows)) {
    const { id } = await must(
      'workflow.run',
      { name, inputs: inputs && { pin: planted['secret-input'] } },
      inputs ? 'client' : 'admin',
    )
    if (name !== 'waits') await until('run.show', { id }, ({ finishedAt }) => finishedAt)
    found.runs.push(id)
  }
  await until('approval.list', {}, ({ approvals }) => approvals.length === 3)
}

async function useMcp(role: string, endpoint: string, requests: [string, object?][]) {
  const headers = {
    ...headersOf(role),
    'content-type': 'application/json',
    accept: 'application/json, text/event-stream',
  }
  const hello = { protocolVersion: '2025-06-18', capabilities: {}, clientInfo: { name: 'sweep', version: '1' } }
  const lists = ['tools', 'prompts', 'resources', 'resources/templates'].map((list) => [`${list}/list`])
  const all: [string, object?][] = [
    ['initialize', hello],
    ['logging/setLevel', { level: 'debug' }],
    ...lists,
    ...requests,
  ]
  for (const [id, [method, params]] of all.entries()) {
    const body = JSON.stringify({ jsonrpc: '2.0', id, method, params: { ...params, _meta: { progressToken: id } } })
    const response = await fetch(cluster.nodes[0].url + endpoint, { method: 'POST', headers, body })
    headers['mcp-session-id'] ??= response.headers.get('mcp-session-id')
    record(`${method} at ${endpoint} as ${role}`, await response.text())
  }
}

async function readMcp() {
  for (const role of roles) for (const endpoint of ['/mcp', '/mcp/group/all']) await useMcp(role, endpoint, [])
  for (const server of Object.keys(servers.working))
    await useMcp('client', `/mcp/${server}`, [
      ...callsOf(server).map(([name, given]) => ['tools/call', { name, arguments: given }]),
      ['completion/complete', { ref: { type: 'ref/prompt', name: 'ask' }, argument: { name: 'a', value: '' } }],
    ])
}

async function sweep(chosen, asRoles = roles) {
  const idsOf = async (name, list) => (await must(name))[list].map(({ id }) => id)
  const { calls } = await must('call.list', { limit: 1000 })
  found.calls = [...new Map(calls.map(({ id, server, tool, code }) => [[server, tool, code].join(), id])).values()]
  found.approvals = await idsOf('approval.list', 'approvals')
  found.sessions = await idsOf('session.list', 'sessions')
  for (const operation of chosen.filter(({ name }) => !excusedNames.includes(name)))
    for (const input of inputsOf(operation, found, outside.url)) {
      // An approval that is left over can be rejected.
      if (operation.name === 'approval.approve' && read.has(operation.name)) break
      await Promise.all(asRoles.map((role) => invoke(operation.name, input, role)))
    }
}

/** Other changes come first. Each of these needs an earlier one, or takes an object away. */
const lastChanges =
  `server.rollback server.restart run.resume workflow.resume run.terminate run.cancel approval.approve approval.reject
  run.delete workflow.delete group.delete managed.release invitation.revoke key.revoke person.remove server.remove server.restore
  credential.delete credential.deletePersonal settings.delete`.split(/\s+/)

beforeAll(async () => {
  const auth = { apiKeys: apiKeysOf(Object.fromEntries(roles.map((role) => [role, role]))) }
  const env = nodeEnvironment(outside.url)
  const config = { ...sections(outside.url), auth }
  cluster = await startLocalCluster({ nodes: 2, dir, env: { ...env, HOME: dir }, config, servers: servers.ofFile })
  for (const role of roles) {
    await invoke('cluster.events', {}, role)
    await invoke('call.watch', { follow: true }, role)
  }
  await plant()
  await work()
  await readMcp()
  await waitFor('a notice of a failed run', () => outputs.get('notices')?.includes('judges'), 120_000)
  await sweep(operations.filter(({ mutates }) => !mutates))

  const cli = { env: { ...env, HOME: dir, QUORATE_URL: cluster.nodes[0].url, QUORATE_API_KEY: keyOf('admin') } }
  record('export', JSON.stringify(await execCli(['export'], cli)))
  record(
    'config show',
    JSON.stringify(await execCli(['config', 'show', '--config', path.join(dir, 'n1/cluster.yaml')], cli)),
  )

  const changes = operations.filter(({ name, mutates }) => mutates && !read.has(name))
  await sweep(
    changes.toSorted((a, b) => lastChanges.indexOf(a.name) - lastChanges.indexOf(b.name)),
    ['admin'],
  )
  await sweep(operations.filter(({ name }) => name.endsWith('.list')))
  streams.abort()
  await cluster.stop()
  for (const { dataDir, logFile } of cluster.nodes) {
    record('data directory', storedText(dataDir))
    record('log', readFileSync(logFile, 'utf8'))
  }
}, 900_000)

afterAll(async () => {
  streams.abort()
  await cluster?.stop()
  await outside.stop()
  rmSync(dir, { recursive: true, force: true })
})

it('shows no planted secret, except where the threat model says so', () => {
  const secrets = [...Object.entries(planted), ...roles.map((role) => ['api-key', keyOf(role)])]
  const leaks = [...outputs].flatMap(([output, text]) =>
    secrets.flatMap(([form, value]) => {
      const at = Math.max(text.indexOf(value), text.indexOf(btoa(value).slice(0, -4)))
      const isAllowed = allowances.some((each) => each.forms.includes(form) && each.outputs.test(output))
      return at === -1 || isAllowed
        ? []
        : `${form} in ${output}: ${JSON.stringify(text.slice(Math.max(0, at - 100), at + 40))}`
    }),
  )
  expect(leaks.slice(0, 20)).toEqual([])
  const model = readFileSync('docs/reference/security/threat-model.md', 'utf8').replaceAll(/\s+/g, ' ')
  expect(allowances.filter(({ sentence }) => !model.includes(sentence))).toEqual([])
})

it('has read every operation that is not excused', () => {
  const names = operations.map(({ name }) => name)
  const unread = names.filter((name) => !read.has(name) && !excusedNames.includes(name))
  expect(unread.map((name) => `${name}: ${outputs.get(`${name} as admin`)?.slice(-300)}`)).toEqual([])
  expect(excusedNames.filter((name) => !names.includes(name))).toEqual([])
})

it('has had the secrets quoted, and found the quotes in each kind of output', () => {
  const quoted = [...outside.quotes, readFileSync(ledger, 'utf8'), outputs.get('tool.call as client')].join()
  const unquoted = Object.keys(planted).filter((form) => !quoted.includes(planted[form]))
  expect(unquoted).toEqual(['health-query', 'secret-input', 'webhook'])
  const kinds = [
    'log',
    'data directory',
    'notices',
    'snapshot.save as admin',
    'server.logs as viewer',
    'call.show as operator',
    'tools/list at /mcp as client',
    'completion/complete at /mcp/stdio as client',
  ]
  expect(kinds.filter((kind) => !outputs.get(kind)?.includes('I have [redacted]'))).toEqual([])
  expect(outputs.get('traces')).toContain('unlock')
  expect(outputs.get('export')).toContain('[stored]')
})

it('blocks the results that quote a secret', () => {
  for (const server of Object.keys(servers.working).filter((name) => !/^api|-personal$/.test(name)))
    expect(outputs.get(`tools/call at /mcp/${server} as client`), server).toContain('its result was blocked')
})

it('keeps ordinary words in results', () => {
  expect(outputs.get('tools/call at /mcp/stdio as client')).toContain('"text":"production"')
  expect(outputs.get('tools/call at /mcp/api as client')).toMatch(/"body":\{"quote":"[^"]* production /)
})
