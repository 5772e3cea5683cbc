import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest'
import { scriptCommand } from '../../../scripts/lib/child-script.ts'
import { startLocalCluster } from '../../../scripts/lib/local-cluster.ts'
import { api, chain, effectsOf, waitForRun } from '../../../scripts/lib/workflow-api.ts'
import { ApiClient } from '../../../src/api/client/client.ts'
import { readSnapshotFile } from '../../../src/features/cluster/backup/snapshot-file.ts'
import { workflowApply } from '../../../src/features/workflows/api/operations.ts'
import { waitFor } from '../../wait.ts'
import { connectClient, textOf } from '../mcp-client.ts'
import { spawnCli, tryCli } from '../built-cli.ts'

const folder = mkdtempSync(path.join(tmpdir(), 'quorate-workflows-'))
const server = scriptCommand('effects-server', folder)
let cluster, node

beforeAll(async () => {
  const a = { ...server, tools: { act: { requires: ['b__prepare'] } } }
  cluster = await startLocalCluster({
    nodes: 1,
    servers: { a, b: server },
    config: { node: { capacity: { gpu: 2 } }, alerts: { intervalMs: 100, resolveAfterMs: 0 } },
  })
  ;[node] = cluster.nodes
  await waitFor('the tools', async () => (await api(node, 'GET /v1/tools')).tools.length === 4)
})

afterAll(async () => {
  await cluster?.stop()
  rmSync(folder, { recursive: true })
})

const act = (args = {}, options = {}) => ({ tool: 'a__act', arguments: args, ...options })
const create = (name, content = '') => (writeFileSync(path.join(folder, name), content), path.join(folder, name))
const called = (id, key, event = 'start') =>
  waitFor(`${event} of ${key}`, () => effectsOf(folder, id, event).includes(key))
const cli = (...args) => tryCli(args, { env: { QUORATE_URL: node.url } })

async function start(name, definition, query = '') {
  await api(node, `PUT /v1/workflows/${name}`, definition)
  return api(node, `POST /v1/workflows/${name}/runs${query}`)
}

describe('editing a workflow', () => {
  it('validates a definition against the catalog without storing it', async () => {
    expect(await api(node, 'POST /v1/workflows/draft/validate', { steps: { one: { tol: 'a__act' } } })).toMatchObject({
      valid: false,
      problems: [{ line: 1, path: 'steps.one.tol', message: expect.stringContaining('did you mean "tool"') }],
    })
    const file = create('draft.yaml', 'name: draft\nsteps:\n  one: { tool: a__akt }')
    expect(await cli('workflow', 'validate', file)).toMatchObject({
      code: 0,
      stderr: expect.stringMatching(/line 3: .*a__act/),
    })
    await expect(api(node, 'GET /v1/workflows/draft')).rejects.toThrow('404')
  })

  it('stores only one of two changes that are based on the same definition', async () => {
    const put = (ifDigest, description) =>
      api(node, `PUT /v1/workflows/contested?ifDigest=${ifDigest}`, { description, steps: { one: act() } })
    const { digest } = await put('none', 'original')
    await expect(put('none', 'again')).rejects.toThrow(/412.*already exists/)
    const results = await Promise.allSettled([put(digest, 'second'), put(digest, 'third')])
    expect(results.map(({ status }) => status).sort()).toEqual(['fulfilled', 'rejected'])
    const { description } = results.find(({ value }) => value).value
    expect((await api(node, 'GET /v1/workflows/contested?yaml=true')).yaml).toContain(`description: ${description}\n`)
    await api(node, 'DELETE /v1/workflows/contested')
  })
})

describe('workflows', () => {
  it('runs a file from the CLI in the order that the tools require, with an approval', async () => {
    const file = create(
      'first.yaml',
      `name: first
steps:
  use: { tool: a__act, arguments: { n: '\${{ inputs.n * 2 }}' } }
  prepare: { tool: b__prepare }
  review: { approval: { message: Go? }, dependsOn: [use] }
outputs: { n: '\${{ steps.use.output.n }}' }`,
    )
    const successes = async () => {
      const metrics = await (await fetch(`${node.url}/metrics`)).text()
      return Number(/^quorate_workflow_runs_total.*succeeded.* (\d+)$/m.exec(metrics)?.[1] ?? 0)
    }
    const before = await successes()
    const events = (await fetch(`${node.url}/v1/events`)).body.pipeThrough(new TextDecoderStream())
    const running = cli('workflow', 'run', file, '-i', 'n=21')
    const { id } = await waitFor(
      'the approval',
      async () => (await api(node, 'GET /v1/runs?workflow=first&status=waiting')).runs[0],
    )
    expect((await cli('run', 'list', '--attention', 'approval')).stdout).toContain(id)
    expect((await api(node, 'GET /v1/runs?workflow=first&attention=failure')).runs).toEqual([])
    await api(node, `POST /v1/runs/${id}/approve`)
    expect(await running).toEqual({ code: 0, stdout: '{"n":42}\n', stderr: expect.stringMatching(/use +succeeded/) })
    expect(effectsOf(folder, id)).toEqual(['prepare', 'use'])
    expect((await cli('run', 'report', id)).stdout).toMatch(/^\(total\)\t2\t0\t/m)
    expect((await cli('workflow', 'plan', 'first', '--mermaid')).stdout).toContain('s1 --> s0')
    expect((await cli('workflow', 'show', 'first')).stdout).toMatch(/^name: first\nsteps:/)
    let seen = ''
    for await (const chunk of events) if ((seen += chunk).includes('"status":"succeeded"')) break
    expect(seen).toContain('"use":"succeeded"')
    expect(await successes()).toBe(before + 1)
  })

  it('names the approval that a nested run waits for', async () => {
    await api(node, 'PUT /v1/workflows/inner', { steps: { ok: { approval: {} } } })
    await api(node, 'PUT /v1/workflows/middle', { steps: { a: { workflow: 'inner', forEach: [1] } } })
    const { id } = await start('outer', { steps: { a: { workflow: 'middle' } } }, '?wait=true')
    const [inner] = (await api(node, 'GET /v1/runs?workflow=inner')).runs
    const hint = `run approve ${inner.id} ok`
    expect((await cli('run', 'show', id)).stderr).toContain(hint)
    const watch = spawnCli(['run', 'watch', id, '--url', node.url])
    onTestFinished(() => void watch.kill())
    let progress = ''
    watch.stderr.on('data', (chunk) => (progress += chunk))
    await waitFor('the hint', () => progress.includes(hint))
    await api(node, `POST /v1/runs/${inner.id}/approve`)
    await waitForRun(node, id, 'succeeded')
  })

  it('keeps an input from the command line as text if the schema says so', async () => {
    const inputs = { properties: { version: { type: 'string' }, quoted: { type: 'string' } } }
    await api(node, 'PUT /v1/workflows/typed', { inputs, steps: { a: { sleepMs: 0 } }, outputs: 'inputs' })
    const { stdout } = await cli('workflow', 'run', 'typed', '-i', 'version=1.10', '-i', 'quoted="7"', '-i', 'n=2.50')
    expect(stdout).toBe('{"version":"1.10","quoted":"7","n":2.5}\n')
  })

  it('refuses a bad definition by line, and fails a step that can never be sent', async () => {
    const client = new ApiClient({ urls: node.url })
    onTestFinished(() => client.close())
    const definition = 'steps:\n  a: { tool: t, dependsOn: [a] }'
    await expect(client.call(workflowApply, { name: 'bad', definition })).rejects.toThrow(
      /line 2: steps.a: dependency cycle/,
    )
    expect((await start('typo', { steps: { a: { tool: 'a__atc' } } }, '?wait=true')).error.code).toBe('not-found')
    expect(
      (await start('big', { steps: { a: act({}, { resources: { gpu: 3 } }) } }, '?wait=true')).error.message,
    ).toMatch(/gpu/)
  })

  it('holds the resources of a polled job between its polls', async () => {
    const resources = { gpu: 2 }
    const job = await start('job', {
      steps: { a: act({ probe: 'trained' }, { resources, until: { condition: 'output.ready', intervalMs: 30 } }) },
    })
    await called(job.id, 'a')
    const other = await start('other', { steps: { a: act({}, { resources }) } })
    await called(job.id, `a/poll-${effectsOf(folder, job.id).length + 5}`)
    expect(effectsOf(folder, other.id)).toEqual([])
    create('trained')
    await waitForRun(node, other.id, 'succeeded')
  })

  it('serves an exposed workflow as an MCP tool with progress and cancellation', async () => {
    const steps = chain([act({}, { compensate: act() }), act('${{ inputs }}')])
    await api(node, 'PUT /v1/workflows/shown', { expose: true, steps, outputs: 'steps.s1.output' })
    const client = await connectClient(node.mcpUrl)
    onTestFinished(() => client.close())
    const name = 'workflows__shown'
    const isListed = async () => (await client.listTools()).tools.some((tool) => tool.name === name)
    await waitFor('the tool', isListed)
    const progress = []
    const onprogress = (update) => progress.push(update)
    expect(
      (await client.callTool({ name, arguments: { sleepMs: 50 } }, undefined, { onprogress })).structuredContent,
    ).toEqual({ sleepMs: 50 })
    expect(progress[1]).toEqual({ progress: 1, total: 2, message: 's0 succeeded' })
    expect(textOf(await client.callTool({ name, arguments: { fail: true } }))).toMatch(
      /compensated: step s1: failed on request/,
    )

    progress.length = 0
    const abort = new AbortController()
    const call = client.callTool({ name, arguments: { gate: 'never' } }, undefined, {
      onprogress,
      signal: abort.signal,
    })
    const id = await waitFor('the run', () => progress[0]?.message.split(' ')[1])
    await called(id, 's1')
    abort.abort()
    await expect(call).rejects.toThrow(/abort/i)
    expect((await waitForRun(node, id, 'cancelled')).steps.s0.status).toBe('compensated')
    await called(id, 's1', 'cancelled')
    await api(node, 'DELETE /v1/workflows/shown')
    await waitFor('the tool to go', async () => !(await isListed()))
  })

  it('survives the loss of its only node, and repeats only idempotent calls', async () => {
    const plain = await start('plain', { steps: chain([act(), act({ gate: 'all' }), act()]) })
    const compensate = act({ gate: 'all' }, { idempotent: true })
    const saga = await start('saga', {
      steps: chain([act({}, { compensate: act() }), act({}, { compensate }), act({ fail: true })]),
    })
    await Promise.all([called(plain.id, 's1'), called(saga.id, 's1:compensate')])
    await api(node, 'PUT /v1/workflows/tick', { schedule: '* * * * * *', steps: { a: { sleepMs: 1 } } })
    await node.kill('SIGKILL')
    create('all')
    await node.restart()

    expect((await waitForRun(node, plain.id, 'paused')).steps.s1.status).toBe('unknown')
    expect((await cli('run', 'resolve', plain.id, '--outcome', 'succeeded')).code).toBe(0)
    await Promise.all([waitForRun(node, plain.id, 'succeeded'), waitForRun(node, saga.id, 'compensated')])
    expect(effectsOf(folder, plain.id)).toEqual(['s0', 's1', 's2'])
    expect(effectsOf(folder, saga.id)).toEqual(['s0', 's1', 's2', 's1:compensate', 's1:compensate', 's0:compensate'])
    const ticks = await waitFor('ticks', () =>
      api(node, 'GET /v1/runs?workflow=tick').then(({ runs }) => runs.length > 1 && runs),
    )
    expect(new Set(ticks.map(({ scheduledAt }) => scheduledAt)).size).toBe(ticks.length)
    await api(node, 'PUT /v1/workflows/tick', { steps: { a: { sleepMs: 1 } } })
    await waitFor('its last run', async () =>
      (await api(node, 'GET /v1/runs?workflow=tick')).runs.every(({ finishedAt }) => finishedAt),
    )
  })

  it('backs up a large result, restores and recovers its run paused, and deletes the file with the run', async () => {
    const steps = chain([act({ bytes: 3e6 }, { until: 'true' }), { approval: {} }])
    const { id } = await start(
      'large',
      { steps, outputs: 'size(steps.s0.output.data)', schedule: '0 0 1 1 *' },
      '?wait=true',
    )
    const file = path.join(folder, 'backup')
    expect(JSON.parse((await cli('snapshot', 'save', file, '--json')).stdout)).toMatchObject({
      blobs: 1,
      blobsMissing: 0,
    })
    const bytes = readFileSync(file)
    await expect(readSnapshotFile(create('short', bytes.subarray(0, -1)))).rejects.toThrow(/should have/)
    await expect(readSnapshotFile(create('damaged', bytes.fill(0, bytes.length - 1)))).rejects.toThrow(/corrupted/)

    const dir = path.join(folder, 'restored')
    expect(
      await cli('snapshot', 'restore', file, '--data-dir', path.join(dir, 'n1/data'), '--node-id', 'n1'),
    ).toMatchObject({ code: 0, stderr: expect.stringContaining('restored paused') })
    const restored = await startLocalCluster({ nodes: 1, dir })
    onTestFinished(() => restored.stop())
    const [copy] = restored.nodes
    await waitForRun(copy, id, 'paused')
    expect((await api(copy, 'GET /v1/workflows/large')).schedule.paused).toBe(true)
    await copy.kill('SIGTERM')
    expect(await cli('raft', 'recover', '--data-dir', copy.dataDir, '--force-new-cluster', '--yes')).toMatchObject({
      code: 0,
    })
    await copy.restart()
    for (const verb of ['resume', 'approve']) await api(copy, `POST /v1/runs/${id}/${verb}`)
    await waitForRun(copy, id, 'succeeded')
    expect((await api(copy, `GET /v1/runs/${id}`)).outputs).toBe(3e6)
    await api(copy, `DELETE /v1/runs/${id}`)
    await waitFor('the blob to go', () => readdirSync(path.join(copy.dataDir, 'blobs')).length === 0)
  })
})

describe('controlling runs', () => {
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
