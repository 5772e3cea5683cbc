/** Every kind of work finishes while the disks, the links and the starts of all nodes are slow. */
import { describe, expect, it } from 'vitest'
import { adminKey, simulate } from '../world/cluster.ts'

async function notes(process) {
  await process.sleep(8000)
  return { tools: { save: ({ text = '' }) => (process.files?.write('note', text), `saved on ${process.machine.id}`) } }
}

describe.each([
  { syncMs: 700, latencyMs: 300 },
  { syncMs: 6000, latencyMs: 20 },
])('with syncs of $syncMs ms and $latencyMs ms between nodes', ({ syncMs, latencyMs }) => {
  const slowly = (scenario) =>
    simulate({ scripts: { notes } }, async (cluster) => {
      await cluster.time.sleep(3000)
      Object.assign(cluster.network, { latencyMs, bytesPerMs: 500 })
      for (const machine of cluster.machines) machine.slowSyncMs = () => syncMs
      const send = cluster.send.bind(cluster)
      cluster.send = (key, route, body, options) =>
        send(key, route, body, {
          ...options,
          headers: { 'x-request-timeout-ms': '60000', ...options?.headers },
          timeoutMs: 600_000,
        })
      const admin = (route, body?, machine?) => cluster.admin(route, body, { machine })
      for (const machine of cluster.machines) await admin('PUT /kv/first', {}, machine)
      const until = async (route, condition) => {
        let view
        const isMet = async () => {
          await cluster.time.sleep(2000)
          return condition((view = await admin(route)))
        }
        await cluster.waitFor(() => `${String(condition)}: ${JSON.stringify(view)}`, isMet, 300_000)
        return view
      }
      const serve = async (entry) => {
        await admin('POST /servers', { name: 's', command: 'notes', timeoutMs: 300_000, ...entry })
        return until('GET /servers/s', ({ isServing }) => isServing)
      }
      await scenario({ cluster, admin, until, serve })
    })

  it('reads, opens a session and calls its own process through every node', () =>
    slowly(async ({ cluster, admin, serve }) => {
      await serve({ isolation: 'session' })
      for (const machine of cluster.machines) {
        await admin('GET /kv/first', undefined, machine)
        const accept = 'application/json, text/event-stream'
        const headers = { authorization: `Bearer ${adminKey}`, 'content-type': 'application/json', accept }
        const post = (method, params) => {
          const body = JSON.stringify({ jsonrpc: '2.0', id: 1, method, params })
          return cluster.fetch('/mcp', { method: 'POST', headers, body, timeoutMs: 60_000 }, machine)
        }
        const clientInfo = { name: 'test', version: '1' }
        const opened = await post('initialize', { protocolVersion: '2025-11-25', capabilities: {}, clientInfo })
        expect(opened.text).toContain('serverInfo')
        headers['mcp-session-id'] = opened.headers['mcp-session-id']
        expect((await post('tools/call', { name: 's__save', arguments: {} })).text).toContain('saved')
      }
    }))

  it.each([{ volume: true }, { volume: { per: 'principal' } }])('calls, updates and drains a server with %j', (entry) =>
    slowly(async ({ cluster, admin, until, serve }) => {
      await serve(entry)
      const save = async (text, machine?) => {
        const call = (key) =>
          cluster.send(
            adminKey,
            'POST /tools/s__save/call',
            { arguments: { text } },
            { machine, headers: { 'idempotency-key': key } },
          )
        const first = await call(text)
        // A user is told once that their process is a new one.
        const answer = first.body.error?.details?.stateLost ? await call(`${text}-again`) : first
        expect(answer.text).toContain('saved')
        return /saved on (n\d)/.exec(answer.text)[1]
      }
      await save('first')
      await admin('PATCH /servers/s', { args: ['next'] })
      expect(
        await until('GET /servers/s', ({ rollout }) => !['none', 'running'].includes(rollout.status)),
      ).toMatchObject({ version: 2 })
      const id = await save('second')
      await admin(`POST /nodes/${id}/drain`, {})
      const isDrained = () => cluster.lines.some(({ event }) => event === 'node-drained')
      await until('GET /servers/s', ({ isServing }) => isServing && isDrained())
      expect(
        await save(
          'third',
          cluster.machines.find((each) => each.id !== id),
        ),
      ).not.toBe(id)
    }),
  )

  it('installs a package', () =>
    slowly(async ({ serve }) => {
      expect(await serve({ command: 'npx', args: ['notes'], package: true })).toMatchObject({ isServing: true })
    }))

  it('finishes a run whose owner dies, and takes in a new node', () =>
    slowly(async ({ cluster, admin, until }) => {
      await admin('PUT /workflows/w', { steps: { a: { sleepMs: 20_000 }, b: { value: 1, dependsOn: ['a'] } } })
      const { id } = await admin('POST /workflows/w/runs', {})
      const owner = cluster.machine((await until(`GET /runs/${id}`, (run) => run.owner)).owner)
      owner.kill()
      await until(`GET /runs/${id}`, ({ status }) => status === 'succeeded')
      await owner.start()
      const joiner = Object.assign(cluster.addMachine({}), { slowSyncMs: () => syncMs })
      await cluster.join(joiner)
      expect(await cluster.waitFor('the new node', () => cluster.isReady(joiner), 300_000)).toBe(true)
    }))
})
