import { createHash } from 'node:crypto'
import fs from 'node:fs'
import path from 'node:path'
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest'
import { scriptCommand } from '../../../scripts/lib/child-script.ts'
import { startLocalCluster } from '../../../scripts/lib/local-cluster.ts'
import { api, waitForRun } from '../../../scripts/lib/workflow-api.ts'
import { waitFor } from '../../wait.ts'
import { execCli } from '../built-cli.ts'

const server = (node) => ({ ...scriptCommand('files-server'), placement: { where: { node } } })
let cluster, n1, n2, n3
let workflows = 0

const untilServing = () =>
  waitFor(
    'the servers',
    async () => (await api(n3, 'GET /v1/servers')).servers.filter(({ isServing }) => isServing).length === 2,
    100_000,
  )

beforeAll(async () => {
  cluster = await startLocalCluster({ nodes: 3, servers: { a: server('n1'), b: server('n2') } })
  ;[n1, n2, n3] = cluster.nodes
  await untilServing()
}, 120_000)

afterAll(() => cluster?.stop())

const sha256 = (data) => createHash('sha256').update(data).digest('hex')
const write = (to, out, bytes = 10) => ({ tool: 'a__write', arguments: { to, bytes }, files: { out } })
const hash = (from, files) => ({ tool: 'b__hash', arguments: { from }, files: { in: files } })
const download = (id, step, name) => fetch(`${n3.url}/v1/runs/${id}/steps/${step}/files/${encodeURIComponent(name)}`)
const cli = (...args) => execCli(args, { env: { QUORATE_URL: n3.url }, cwd: cluster.dir })

function isGone(pattern) {
  try {
    return !fs.readdirSync(cluster.dir, { recursive: true }).some((file) => pattern.test(file))
  } catch (error) {
    // A directory was deleted during the scan.
    if (error.code === 'ENOENT') return false
    throw error
  }
}

async function start(steps, inputs = {}) {
  const name = `w${++workflows}`
  await api(n3, `PUT /v1/workflows/${name}`, { steps })
  return (await api(n3, `POST /v1/workflows/${name}/runs`, { inputs })).id
}

async function ended(id) {
  await waitForRun(n3, id, ({ finishedAt }) => finishedAt)
  return api(n3, `GET /v1/runs/${id}`)
}

const run = async (steps, inputs?) => ended(await start(steps, inputs))

describe('workflow files', { timeout: 120_000 }, () => {
  it.each([
    ['dir', 'url'],
    ['url', 'dir'],
  ])('move from step.%s on one node to step.%s on another, and go with their run', async (from, to) => {
    const { id, steps, error } = await run({
      make: write(`\${{ step.${from} }}/é 1.bin`, ['é 1.bin'], 3_000_000),
      use: hash(`\${{ step.${to} + "/input" }}`, { input: "${{ steps.make.files['é 1.bin'] }}" }),
    })
    expect(error).toBeUndefined()
    const expected = steps.make.output.sha256
    expect(steps.use.output.sha256).toBe(expected)
    expect(steps.make.files).toMatchObject([{ name: 'é 1.bin', bytes: 3_000_000, sha256: expected }])
    await cli('run', 'download', id, 'make', 'é 1.bin', '--force')
    expect(sha256(fs.readFileSync(path.join(cluster.dir, 'é 1.bin')))).toBe(expected)
    await waitFor('the directories to go', () => isGone(/steps\/\w\/./))
    await api(n3, `DELETE /v1/runs/${id}`)
    await waitFor('the copies to go', () => isGone(new RegExp(expected)))
  })

  it('pass through items and child workflows, but not to an unrelated run', async () => {
    const use = hash('${{ step.dir }}/y.csv', '${{ inputs.files }}')
    await api(n3, 'PUT /v1/workflows/child', { steps: { use }, outputs: '${{ steps.use.output }}' })
    const { id, steps } = await run({
      make: { ...write('${{ step.dir }}/${{ item }}.csv', ['${{ item }}.csv']), forEach: ['x', 'y'] },
      child: { workflow: 'child', inputs: { files: '${{ steps.make.files.map(f, f[f.map(name, name)[0]]) }}' } },
    })
    expect(steps.child.output.sha256).toBe(steps.make.output[1].sha256)
    expect((await download(id, 'make[1]', 'y.csv')).status).toBe(200)
    expect((await run({ use }, { files: steps.make.items[1].files })).error).toMatchObject({
      code: 'not-found',
      message: expect.stringContaining('"y.csv" is not a file of this run'),
    })
  })

  it('keep the result and the misnamed file when an output is missing, and compensate the call', async () => {
    const compensate = {
      tool: 'a__write',
      arguments: { to: path.join(cluster.dir, 'undone'), bytes: '${{ size(output.sha256) }}' },
    }
    const { id, status, error, steps } = await run({
      make: { ...write('${{ step.dir }}/model.pt', ['model.bin']), retry: { maxAttempts: 3 }, compensate },
    })
    expect([status, error.code, steps.make.attempts]).toEqual(['compensated', 'file-missing', 1])
    expect(error.message).toBe('the tool did not write the output file "model.bin"; kept for download: "model.pt"')
    expect(sha256(Buffer.from(await (await download(id, 'make', 'model.pt')).arrayBuffer()))).toBe(
      steps.make.output.sha256,
    )
    expect((await download(id, 'make', 'model.bin')).status).toBe(404)
  })

  it('refuse a name that leaves the directory, and a transformed step.dir, before the call', async () => {
    for (const name of ['../x', '/etc/x', '..', 'a\\b', '']) {
      await expect(start({ make: write('${{ step.dir }}/x', [name]) })).rejects.toThrow(
        "directly in the step's directory",
      )
      const { error, steps } = await run({ make: write('${{ step.dir }}/x', ['${{ inputs.name }}']) }, { name })
      expect([error.code, steps.make.attempts]).toEqual(['bad-value', 0])
    }
    await expect(start({ make: write('x', ['x']) })).rejects.toThrow('pass it step.dir or step.url')
    await expect(start({ make: write('${{ step.path }}', ['x']) })).rejects.toThrow('step.dir or step.url')
    expect((await run({ make: write('${{ step.dir.upperAscii() }}', []) })).error.message).toContain('not transformed')
  })

  it('share one directory among the polls of a step, and are stored after the last', async () => {
    const until = { condition: 'output.bytes == 3', intervalMs: 10 }
    const { id, steps } = await run({
      job: { tool: 'a__append', arguments: { to: '${{ step.dir }}/log' }, until, files: { out: ['log'] } },
    })
    expect(steps.job).toMatchObject({ status: 'succeeded', attempts: 3, output: { bytes: 3 } })
    expect(await (await download(id, 'job', 'log')).text()).toBe('xxx')
    await waitFor('the directory to go', () => !fs.existsSync(steps.job.output.dir))
  })

  it('are served at step.url by any node, for declared names and during the attempt alone', async () => {
    const note = path.join(cluster.dir, 'note')
    const id = await start({
      hold: { tool: 'a__hold', arguments: { url: '${{ step.url }}', note }, files: { out: ['out'] } },
      wait: { approval: {} },
    })
    const url = await waitFor('the URL', () => fs.existsSync(note) && fs.readFileSync(note, 'utf8'))
    const elsewhere = n2.url + new URL(url).pathname
    const put = async (target, body = 'refused') => (await fetch(target, { method: 'PUT', body })).status
    expect([await put(`${url}/out`, 'first'), await put(`${elsewhere}/out`, 'second')]).toEqual([200, 200])
    expect([await put(`${url}/other`), await put(`${url}/..%2Fout`), await put(`${url}A/out`)]).toEqual([400, 400, 404])
    fs.rmSync(note)
    await waitForRun(n3, id, ({ steps }) => steps.hold.status === 'succeeded')
    expect([await put(`${url}/out`), (await fetch(`${elsewhere}/out`)).status]).toEqual([404, 404])
    expect(await (await download(id, 'hold', 'out')).text()).toBe('second')
  })

  it('are in backups, and outlive the node that wrote them', async () => {
    const id = await start({
      make: write('${{ step.dir }}/data', ['data'], 5_000_000),
      gate: { approval: {}, dependsOn: ['make'] },
      use: { ...hash('${{ step.dir }}/data', '${{ steps.make.files }}'), dependsOn: ['gate'] },
    })
    await waitForRun(n3, id, ({ steps }) => steps.gate.status === 'waiting')
    await n1.kill('SIGKILL')
    onTestFinished(() => n1.restart().then(untilServing))
    await waitFor('the approval', () => api(n3, `POST /v1/runs/${id}/approve`, {}).catch(() => false), 60_000)
    const { steps } = await ended(id)
    expect(steps.use.output.sha256).toBe(steps.make.output.sha256)

    const content = Buffer.from(await (await download(id, 'make', 'data')).arrayBuffer())
    await cli('snapshot', 'save', 'backup')
    expect(fs.readFileSync(path.join(cluster.dir, 'backup')).includes(content.subarray(-1000))).toBe(true)
  })
})

it('signed URLs need no key in a cluster that requires one', { timeout: 120_000 }, async () => {
  const key = 'key-of-admin-0123456789'
  const config = { auth: { apiKeys: [{ name: 'admin', key, roles: ['admin'] }] } }
  const secured = await startLocalCluster({ nodes: 1, servers: { a: server('n1') }, config })
  onTestFinished(() => secured.stop().then(() => undefined))
  const [node] = secured.nodes
  const admin = (route, body?) => api(node, route, body, { authorization: `Bearer ${key}` })
  const steps = {
    make: write('${{ step.url }}/data', ['data']),
    url: { value: '${{ signalUrl("done") }}' },
    done: { signal: {} },
  }
  await admin('PUT /v1/workflows/signed', { steps })
  const { id } = await admin('POST /v1/workflows/signed/runs')
  const url = await waitFor('the URL', async () => (await admin(`GET /v1/runs/${id}`)).steps.url.output)
  expect((await fetch(url, { method: 'POST', body: '{}' })).status).toBe(200)
  const status = await waitFor(
    'the end',
    () => admin(`GET /v1/runs/${id}`).then((shown) => shown.finishedAt && shown.status),
    60_000,
  )
  expect(status).toBe('succeeded')
  expect((await fetch(`${node.url}/v1/runs/${id}/steps/make/files/data`)).status).toBe(401)
})
