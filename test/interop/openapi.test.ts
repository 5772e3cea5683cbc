/**
 * Schemathesis sends valid and invalid requests for every route in a node's own description, and checks each answer
 * against it.
 */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import { networkInterfaces } from 'node:os'
import path from 'node:path'
import { expect, it, onTestFinished } from 'vitest'
import { startLocalCluster } from '../../scripts/lib/local-cluster.ts'
import { builtCli } from '../../scripts/lib/node-process.ts'
import { api } from '../../scripts/lib/workflow-api.ts'

const key = 'a'.repeat(32)
const authorization = `Bearer ${key}`

it('gets no 500, and no answer that the description does not allow', async () => {
  // Generated entries must start no program and reach no host.
  expect(Object.keys(networkInterfaces()), 'run this through test/interop/run.sh').toEqual(['lo'])
  const cluster = await startLocalCluster({
    nodes: 1,
    env: { PATH: '' },
    servers: {
      sql: { command: process.execPath, args: [path.join(builtCli, '../../demo/sql.js')], isolation: 'shared' },
    },
    config: {
      auth: { apiKeys: [{ name: 'root', key, roles: ['admin'] }] },
      registry: { allowCommands: false, allowHosts: ['mcp.invalid'] },
    },
  })
  onTestFinished(() => cluster.stop())
  const [node] = cluster.nodes
  const send = (route, body) => api(node, route, body, { authorization })
  await expect.poll(async () => (await send('GET /v1/tools')).tools).not.toEqual([])

  const steps = { a: { tool: 'sql__schema' }, b: { approval: { message: 'Go on?' }, dependsOn: ['a'] } }
  for (const name of ['kept', 'spare']) {
    await send(`PUT /v1/workflows/${name}`, { steps })
    await send(`PUT /v1/groups/${name}`, { include: ['sql__*'] })
    await send(`PUT /v1/kv/${name}`, { name })
    await send(`PUT /v1/credentials/${name}`, { value: 'a-secret-value' })
    await send('POST /v1/keys', { name, roles: ['client'] })
    await send('POST /v1/servers', { name, url: 'https://mcp.invalid/mcp', disabled: true })
  }
  const run = await send('POST /v1/workflows/kept/runs?wait=true', {})
  const named = { '*': { name: 'kept', key: 'kept' }, DELETE: { name: 'spare', key: 'spare' } }
  const known = {
    ...Object.fromEntries(['workflows', 'groups', 'kv', 'credentials', 'keys'].map((kind) => [kind, named])),
    servers: { ...named, GET: { name: 'sql' } },
    routing: { '*': { name: 'sql' } },
    tools: { '*': { name: 'sql__schema' } },
    prompts: { '*': { name: 'sql__analyze' } },
    runs: { '*': { id: run.id, step: 'a' } },
    nodes: { GET: { id: 'n1' } },
  }

  const options = (process.env['SCHEMATHESIS_OPTIONS'] ?? '--phases coverage,fuzzing --max-examples 25').split(' ')
  const config = path.join(import.meta.dirname, 'schemathesis.toml')
  const schemathesis = spawn(
    `${process.env['INTEROP_DIR']}/python/bin/schemathesis`,
    [
      '--config-file',
      config,
      'run',
      `${node.url}/v1/openapi.json`,
      '-H',
      `Authorization: ${authorization}`,
      ...options,
    ],
    {
      cwd: cluster.dir,
      env: {
        PYTHONDONTWRITEBYTECODE: '1',
        KNOWN_OBJECTS: JSON.stringify(known),
        SCHEMATHESIS_HOOKS: path.join(import.meta.dirname, 'schemathesis_hooks.py'),
      },
      stdio: 'inherit',
    },
  )
  onTestFinished(() => void schemathesis.kill())
  const [code] = await once(schemathesis, 'exit')
  const errors = readFileSync(node.logFile, 'utf8').match(/^.*"level":"error".*$/gm)
  expect(code, errors?.join('\n')).toBe(0)
  // Refusals alone would pass too.
  const { records } = await send('GET /v1/audit?kind=change&outcome=ok&limit=1000')
  const succeeded = new Set(records.map(({ action }) => action))
  console.log(`changes that succeeded: ${[...succeeded].join(' ')}`)
  expect(succeeded.size).toBeGreaterThan(15)
})
