import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { scriptCommand } from '../../../scripts/lib/child-script.ts'
import { startLocalCluster } from '../../../scripts/lib/local-cluster.ts'
import { api, effectsOf, waitForRun } from '../../../scripts/lib/workflow-api.ts'
import { waitFor } from '../../wait.ts'
import { tryCli } from '../built-cli.ts'

const folder = mkdtempSync(path.join(tmpdir(), 'quorate-run-control-'))
let cluster, node

beforeAll(async () => {
  cluster = await startLocalCluster({
    nodes: 1,
    servers: { a: scriptCommand('effects-server', folder) },
    config: { alerts: { intervalMs: 100, resolveAfterMs: 0 } },
  })
  ;[node] = cluster.nodes
  await waitFor('the tools', async () => (await api(node, 'GET /v1/tools')).tools.length === 2)
}, 120_000)

afterAll(async () => {
  await cluster?.stop()
  rmSync(folder, { recursive: true })
})

const act = (args = {}, options = {}) => ({ tool: 'a__act', arguments: args, ...options })
const cli = (...args) => tryCli(args, { env: { QUORATE_URL: node.url } })

describe('controlling runs', { timeout: 120_000 }, () => {
  it('keeps the digits of a number through the CLI, the API and MCP', async () => {
    const inputs = { type: 'object', properties: { id: { type: 'integer' } } }
    const steps = { a: { value: '${{ inputs }}' } }
    await api(node, 'PUT /v1/workflows/echo', { inputs, steps, outputs: 'steps.a.output', expose: true })
    const expected = '{"price":0.1234567890123456789,"id":9007199254740993}'
    const given = ['--inputs', '{"price":0.1234567890123456789}', '-i', 'id=9007199254740993']
    expect((await cli('workflow', 'run', 'echo', ...given)).stdout).toBe(`${expected}\n`)
    const called = await waitFor('the exposed workflow', async () => {
      const { code, stdout } = await cli('tool', 'call', 'workflows__echo', '--args', expected, '--json')
      return code === 0 && stdout
    })
    expect(called).toContain(`"structuredContent":${expected}`)
  })

  it('suggests --latest for a wrong expression, and lists what the retry repeats', async () => {
    const file = path.join(folder, 'mend.json')
    function write(expression) {
      const steps = {
        create: act({}, { compensate: act() }),
        harden: act({}, { dependsOn: 'create' }),
        notify: act({}, { dependsOn: 'harden' }),
        publish: act({ n: expression }, { dependsOn: 'notify' }),
      }
      writeFileSync(file, JSON.stringify({ name: 'mend', steps }))
      return { steps }
    }
    write('${{ steps.create.output.nope }}')
    const [, id] = /run retry (\S+) --latest/.exec((await cli('workflow', 'run', file)).stderr)
    await api(node, 'PUT /v1/workflows/mend', write(1))
    const retried = await cli('run', 'retry', id, '--latest', '--keep', 'notify', '--yes')
    expect(retried.stderr).toContain('running again: create, harden, publish')
    expect((await waitForRun(node, id, 'succeeded')).version).toBe(2)
    expect(effectsOf(folder, id).slice(4)).toEqual(['create/round-1', 'harden/round-1', 'publish'])
  })

  it('starts a finished run again with its inputs, and asks for the secret ones', async () => {
    const inputs = { type: 'object', properties: { id: { type: 'integer' }, token: { writeOnly: true } } }
    const steps = { a: { value: '${{ inputs.id }}' } }
    await api(node, 'PUT /v1/workflows/again', { inputs, steps, outputs: 'steps.a.output' })
    const start = async (...args) => JSON.parse((await cli('workflow', 'run', ...args, '--json')).stdout).id
    const plain = await start('again', '-i', 'id=9007199254740993')
    expect(await cli('run', 'rerun', plain)).toMatchObject({ code: 0, stdout: '9007199254740993\n' })

    const secret = await start('again', '-i', 'id=1', '-i', 'token=not-to-be-copied')
    expect((await cli('run', 'rerun', secret)).stderr).toContain('pass again: -i token=VALUE')
    expect((await cli('run', 'rerun', secret, '-i', 'token=another-one')).stdout).toBe('1\n')
    expect((await api(node, 'GET /v1/runs?workflow=again')).runs).toHaveLength(4)

    const file = path.join(folder, 'once.json')
    writeFileSync(file, JSON.stringify({ name: 'again', steps: { a: { value: 1 } } }))
    expect((await cli('run', 'rerun', await start(file, '--once'))).stderr).toContain('workflow run FILE --once')
  })

  it('alerts on a failed rollback until the run is terminated', async () => {
    const steps = { a: act({}, { compensate: act({ fail: true }) }), b: act({ fail: true }, { dependsOn: 'a' }) }
    await api(node, 'PUT /v1/workflows/stuck', { steps })
    const { id } = await api(node, 'POST /v1/workflows/stuck/runs?wait=true')
    const alerts = async () => (await api(node, 'GET /v1/alerts?rule=compensation_failed')).alerts
    await waitFor('the alert', async () => (await alerts())[0]?.subject === id)
    expect(await cli('run', 'terminate', id)).toMatchObject({
      stdout: expect.stringContaining('cancelled'),
      stderr: expect.stringContaining('left undone: step a was not rolled back'),
    })
    await waitFor('the end of the alert', async () => (await alerts()).length === 0)
  })
})
