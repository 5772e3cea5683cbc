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

// The servers `a` and `b` run on n1 and n2 alone, so a test can kill an owner without killing the call.
const folder = mkdtempSync(path.join(tmpdir(), 'quorate-workflows-'))
const server = (node) => ({ ...scriptCommand('effects-server', folder), placement: { where: { node } } })
let cluster, n1, n2, n3

beforeAll(async () => {
  const a = { ...server('n1'), tools: { act: { requires: ['b__prepare'] } } }
  cluster = await startLocalCluster({
    nodes: 3,
    servers: { a, b: server('n2') },
    config: { node: { capacity: { gpu: 2 } } },
  })
  ;[n1, n2, n3] = cluster.nodes
  await waitFor('the tools', async () => (await api(n3, 'GET /v1/tools')).tools.length === 4)
})

afterAll(async () => {
  await cluster?.stop()
  rmSync(folder, { recursive: true })
})

const act = (args = {}, options = {}) => ({ tool: 'a__act', arguments: args, ...options })
const create = (name, content = '') => (writeFileSync(path.join(folder, name), content), path.join(folder, name))
const called = (id, key, event = 'start') =>
  waitFor(`${event} of ${key}`, () => effectsOf(folder, id, event).includes(key))
const cli = (...args) => tryCli(args, { env: { QUORATE_URL: n3.url } })

async function start(name, definition, query = '', through = n3) {
  await api(n1, `PUT /v1/workflows/${name}`, definition)
  return api(through, `POST /v1/workflows/${name}/runs${query}`)
}

describe('editing a workflow', () => {
  it('validates a definition against the catalog without storing it', async () => {
    expect(await api(n3, 'POST /v1/workflows/draft/validate', { steps: { one: { tol: 'a__act' } } })).toMatchObject({
      valid: false,
      problems: [{ line: 1, path: 'steps.one.tol', message: expect.stringContaining('did you mean "tool"') }],
    })
    const file = create('draft.yaml', 'name: draft\nsteps:\n  one: { tool: a__akt }')
    expect(await cli('workflow', 'validate', file)).toMatchObject({
      code: 0,
      stderr: expect.stringMatching(/line 3: .*a__act/),
    })
    await expect(api(n3, 'GET /v1/workflows/draft')).rejects.toThrow('404')
  })

  it('stores only one of two changes that are based on the same definition', async () => {
    const put = (node, ifDigest, description) =>
      api(node, `PUT /v1/workflows/contested?ifDigest=${ifDigest}`, { description, steps: { one: act() } })
    const { digest } = await put(n1, 'none', 'original')
    await expect(put(n2, 'none', 'again')).rejects.toThrow(/412.*already exists/)
    const results = await Promise.allSettled([put(n2, digest, 'second'), put(n3, digest, 'third')])
    expect(results.map(({ status }) => status).sort()).toEqual(['fulfilled', 'rejected'])
    const { description } = results.find(({ value }) => value).value
    expect((await api(n1, 'GET /v1/workflows/contested?yaml=true')).yaml).toContain(`description: ${description}\n`)
    await api(n1, 'DELETE /v1/workflows/contested')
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
    const events = (await fetch(`${n2.url}/v1/events`)).body.pipeThrough(new TextDecoderStream())
    const running = cli('workflow', 'run', file, '-i', 'n=21')
    const { id } = await waitFor('the approval', async () => (await api(n1, 'GET /v1/runs?status=waiting')).runs[0])
    expect((await cli('run', 'list', '--attention', 'approval')).stdout).toContain(id)
    expect((await api(n3, 'GET /v1/runs?attention=failure')).runs).toEqual([])
    await api(n2, `POST /v1/runs/${id}/approve`)
    expect(await running).toEqual({ code: 0, stdout: '{"n":42}\n', stderr: expect.stringMatching(/use +succeeded/) })
    expect(effectsOf(folder, id)).toEqual(['prepare', 'use'])
    expect((await cli('run', 'report', id)).stdout).toMatch(/^\(total\)\t2\t0\t/m)
    expect((await cli('workflow', 'plan', 'first', '--mermaid')).stdout).toContain('s1 --> s0')
    expect((await cli('workflow', 'show', 'first')).stdout).toMatch(/^name: first\nsteps:/)
    let seen = ''
    for await (const chunk of events) if ((seen += chunk).includes('"status":"succeeded"')) break
    expect(seen).toContain('"use":"succeeded"')
    const metrics = await Promise.all(cluster.nodes.map(async ({ url }) => (await fetch(`${url}/metrics`)).text()))
    expect(metrics.join('').match(/^quorate_workflow_runs_total.*succeeded.* 1$/gm)).toHaveLength(1)
  })

  it('names the approval that a nested run waits for', async () => {
    await api(n1, 'PUT /v1/workflows/inner', { steps: { ok: { approval: {} } } })
    await api(n1, 'PUT /v1/workflows/middle', { steps: { a: { workflow: 'inner', forEach: [1] } } })
    const { id } = await start('outer', { steps: { a: { workflow: 'middle' } } }, '?wait=true')
    const [inner] = (await api(n1, 'GET /v1/runs?workflow=inner')).runs
    const hint = `run approve ${inner.id} ok`
    expect((await cli('run', 'show', id)).stderr).toContain(hint)
    const watch = spawnCli(['run', 'watch', id, '--url', n3.url])
    onTestFinished(() => void watch.kill())
    let progress = ''
    watch.stderr.on('data', (chunk) => (progress += chunk))
    await waitFor('the hint', () => progress.includes(hint))
    await api(n1, `POST /v1/runs/${inner.id}/approve`)
    await waitForRun(n1, id, 'succeeded')
  })

  it('keeps an input from the command line as text if the schema says so', async () => {
    const inputs = { properties: { version: { type: 'string' }, quoted: { type: 'string' } } }
    await api(n1, 'PUT /v1/workflows/typed', { inputs, steps: { a: { sleepMs: 0 } }, outputs: 'inputs' })
    const { stdout } = await cli('workflow', 'run', 'typed', '-i', 'version=1.10', '-i', 'quoted="7"', '-i', 'n=2.50')
    expect(stdout).toBe('{"version":"1.10","quoted":"7","n":2.5}\n')
  })

  it('refuses a bad definition by line, and fails a step that can never be sent', async () => {
    const client = new ApiClient({ urls: n1.url })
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
    await waitForRun(n1, other.id, 'succeeded')
  })

  it('serves an exposed workflow as an MCP tool with progress and cancellation', async () => {
    const steps = chain([act({}, { compensate: act() }), act('${{ inputs }}')])
    await api(n1, 'PUT /v1/workflows/shown', { expose: true, steps, outputs: 'steps.s1.output' })
    const client = await connectClient(n3.mcpUrl)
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
    expect((await waitForRun(n1, id, 'cancelled')).steps.s0.status).toBe('compensated')
    await called(id, 's1', 'cancelled')
    await api(n1, 'DELETE /v1/workflows/shown')
    await waitFor('the tool to go', async () => !(await isListed()))
  })

  it.each(['follower', 'leader'])('collects a call in flight when a %s that owns the run is killed', async (role) => {
    const leader = await cluster.leader()
    const victim = cluster.nodes.find(({ id }) => (id === leader) === (role === 'leader'))
    const [survivor, tool] = victim === n1 ? [n2, 'b__act'] : [n1, 'a__act']
    const steps = chain([{ tool }, { tool, arguments: { gate: role } }, { sleepMs: 50 }, { tool }])
    const { id } = await waitFor('a run on the victim', () =>
      start(role, { steps }, '', victim).then((run) => run.owner === victim.id && run),
    )
    await called(id, 's1')
    await victim.kill('SIGKILL')
    create(role)
    await waitForRun(survivor, id, 'succeeded')
    expect(effectsOf(folder, id)).toEqual(['s0', 's1', 's3'])
    await victim.restart()
  })

  it('survives the loss of all nodes, and repeats only idempotent calls', async () => {
    const plain = await start('plain', { steps: chain([act(), act({ gate: 'all' }), act()]) })
    const compensate = act({ gate: 'all' }, { idempotent: true })
    const saga = await start('saga', {
      steps: chain([act({}, { compensate: act() }), act({}, { compensate }), act({ fail: true })]),
    })
    await Promise.all([called(plain.id, 's1'), called(saga.id, 's1:compensate')])
    await api(n1, 'PUT /v1/workflows/tick', { schedule: '* * * * * *', steps: { a: { sleepMs: 1 } } })
    await Promise.all(cluster.nodes.map((node) => node.kill('SIGKILL')))
    create('all')
    await Promise.all(cluster.nodes.map((node) => node.restart()))

    expect((await waitForRun(n2, plain.id, 'paused')).steps.s1.status).toBe('unknown')
    expect((await cli('run', 'resolve', plain.id, '--outcome', 'succeeded')).code).toBe(0)
    await Promise.all([waitForRun(n2, plain.id, 'succeeded'), waitForRun(n2, saga.id, 'compensated')])
    expect(effectsOf(folder, plain.id)).toEqual(['s0', 's1', 's2'])
    expect(effectsOf(folder, saga.id)).toEqual(['s0', 's1', 's2', 's1:compensate', 's1:compensate', 's0:compensate'])
    const ticks = await waitFor('ticks', () =>
      api(n1, 'GET /v1/runs?workflow=tick').then(({ runs }) => runs.length > 1 && runs),
    )
    expect(new Set(ticks.map(({ scheduledAt }) => scheduledAt)).size).toBe(ticks.length)
    await api(n1, 'PUT /v1/workflows/tick', { steps: { a: { sleepMs: 1 } } })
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
    const [node] = restored.nodes
    await waitForRun(node, id, 'paused')
    expect((await api(node, 'GET /v1/workflows/large')).schedule.paused).toBe(true)
    await node.kill('SIGTERM')
    expect(await cli('raft', 'recover', '--data-dir', node.dataDir, '--force-new-cluster', '--yes')).toMatchObject({
      code: 0,
    })
    await node.restart()
    for (const verb of ['resume', 'approve']) await api(node, `POST /v1/runs/${id}/${verb}`)
    await waitForRun(node, id, 'succeeded')
    expect((await api(node, `GET /v1/runs/${id}`)).outputs).toBe(3e6)
    await api(node, `DELETE /v1/runs/${id}`)
    await waitFor('the blob to go', () => readdirSync(path.join(node.dataDir, 'blobs')).length === 0)
  })
})
