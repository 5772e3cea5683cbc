import { expect, it } from 'vitest'
import { adminKey, simulate } from '../world/cluster.ts'

const verify = (cluster) => cluster.admin('GET /audit/verify', undefined, { machine: cluster.machine('n2') })
const statuses = ({ nodes }) => nodes.map(({ node, status }) => `${node} ${status}`).join(', ')
const folderOf = ({ dataDir }) => `${dataDir}/audit`

async function record(cluster, machine, count) {
  for (let n = 0; n < count; n++) await cluster.admin(`PUT /kv/${n}`, n, { machine })
  await cluster.time.sleep(1000)
}

async function replace(cluster, { id }) {
  const isDone = async () => (await cluster.send(adminKey, `POST /nodes/${id}/replace`, {})).status === 200
  await cluster.waitFor('the replacement', isDone)
}

async function settled(cluster) {
  await cluster.start()
  return cluster.waitFor('all verdicts', async () => {
    const result = await verify(cluster)
    return result.nodes.length === 3 && !statuses(result).includes('unreachable') && result
  })
}

const config = { audit: { checkpointIntervalMs: 100 } }

it("reports a replaced node's records as lost, and still fails for a member whose records are deleted", () =>
  simulate({ config }, async (cluster) => {
    const n1 = cluster.machine('n1')
    await record(cluster, n1, 5)
    n1.cutPower()
    n1.wipe()
    await replace(cluster, n1)
    const lostLogs = [{ node: 'n1', firstSeq: 1, lastSeq: 5, message: expect.stringContaining('lost with the disk') }]
    const away = await verify(cluster)
    expect([statuses(away), away]).toMatchObject(['n1 unreachable, n2 ok, n3 ok', { ok: false, lostLogs }])

    expect(await settled(cluster)).toMatchObject({ ok: true, lostLogs })
    await record(cluster, n1, 8)
    await n1.terminate()
    expect(await settled(cluster)).toMatchObject({ ok: true, lostLogs, nodes: [{ records: 8 }, {}, {}] })

    // The marker of a new disk proves nothing.
    await n1.terminate()
    n1.disk.system.remove(folderOf(n1))
    n1.disk.system.put(`${n1.dataDir}/new-disk`, '')
    const tampered = await settled(cluster)
    expect([statuses(tampered), tampered]).toMatchObject(['n1 missing, n2 ok, n3 ok', { ok: false, lostLogs }])
  }))

it('loses nothing if a replaced node returns with its audit folder', () =>
  simulate({ config }, async (cluster) => {
    const n1 = cluster.machine('n1')
    await record(cluster, n1, 5)
    await n1.terminate()
    const kept = n1.disk.system.names(folderOf(n1)).map((name) => `${folderOf(n1)}/${name}`)
    const texts = kept.map((file) => String(Buffer.from(n1.disk.system.get(file, 'file').content)))
    n1.wipe()
    for (const [at, file] of kept.entries()) n1.disk.system.put(file, texts[at])
    await replace(cluster, n1)
    expect(await settled(cluster)).toMatchObject({ ok: true, lostLogs: [], nodes: [{ records: 5 }, {}, {}] })
  }))

it('shows a user each call that her role has denied, once, and without saying whether the tool exists', () => {
  const apiKeys = [
    { name: 'admin', key: adminKey, roles: ['admin'] },
    { name: 'ann', key: 'key-of-ann-0123456789', roles: ['few'] },
  ]
  const auth = { apiKeys, roles: { few: { tools: ['a__open'] } } }
  const scripts = { a: () => ({ tools: { open: () => '', shut: () => '' } }) }
  return simulate(
    { nodes: 1, config: { auth, policies: [{ name: 'no', tools: ['a__open'], deny: 'No' }] }, scripts },
    async (cluster) => {
      await cluster.admin('POST /servers', { name: 'a', command: 'a' })
      await cluster.serverWhen('a', ({ isServing }) => isServing)
      const { key } = apiKeys[1]
      const headers = {
        authorization: `Bearer ${key}`,
        'content-type': 'application/json',
        accept: 'application/json, text/event-stream',
      }
      const post = (path, method, params, more = {}) =>
        cluster.fetch(path, {
          method: 'POST',
          headers: { ...headers, ...more },
          body: JSON.stringify({ jsonrpc: '2.0', id: 1, method, params }),
        })
      for (const [path, name] of [
        ['/mcp', 'a__shut'],
        ['/mcp', 'a__none'],
        ['/mcp', 'bare'],
        ['/mcp/a', 'shut'],
      ]) {
        const opened = await post(path, 'initialize', {
          protocolVersion: '2025-11-25',
          capabilities: {},
          clientInfo: { name: 'c', version: '1' },
        })
        await post(path, 'tools/call', { name }, { 'mcp-session-id': opened.headers['mcp-session-id'] })
      }
      for (const name of ['a__shut', 'a__open']) await cluster.send(key, `POST /tools/${name}/call`, {})
      const calls = (await cluster.must(key, 'GET /calls?outcome=denied')).calls.toReversed()
      expect(calls.map(({ target }) => target)).toEqual(['a__shut', 'a__none', 'bare', 'a__shut', 'a__shut', 'a__open'])
      expect(calls[0]).toMatchObject({ principal: 'key:ann', server: calls[1].server, error: calls[1].error })
      expect((await cluster.admin('GET /usage')).rows).toEqual([])
    },
  )
})
