/** A SQLite volume under writes outlives every node that it started on, and the loss of a disk after each step. */
import { rmSync } from 'node:fs'
import { loadavg } from 'node:os'
import path from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { expect, it, onTestFinished } from 'vitest'
import { startLocalCluster } from '../../scripts/lib/local-cluster.ts'
import { repositoryRoot } from '../../scripts/lib/node-process.ts'
import { api } from '../../scripts/lib/workflow-api.ts'
import { waitFor } from '../wait.ts'
import { joinThrough } from '../e2e/server-api.ts'

it('keeps every acknowledged row while the cluster grows, is replaced and restarts', { timeout: 900_000 }, async () => {
  const args = [path.join(repositoryRoot, 'dist/demo/sql.js'), '${QUORATE_VOLUME}/rows.db']
  const cluster = await startLocalCluster({
    nodes: 1,
    joiners: 11,
    // When all nodes stop, a call may be left waiting for a replica until this timeout.
    config: { node: { drainTimeoutMs: 5000 } },
    servers: { rows: { command: process.execPath, args, volume: true } },
  })
  const load = new AbortController()
  onTestFinished(() => (load.abort(), cluster.stop()))
  const [members, spare] = [new Set(cluster.nodes), [...cluster.joiners]]
  let turn = 0
  const entry = () => [...members][(turn += 1) % members.size]
  const persist = (route, body?) => {
    let failure
    const attempt = () => api(entry(), route, body).catch((error) => ((failure = error), false))
    return waitFor(() => `${route}: ${failure}`, attempt, 120_000, 100)
  }
  const sql = (text) => ({ arguments: { sql: text } })
  const raftWhen = (what, condition) =>
    waitFor(what, async () => condition(await persist('GET /v1/raft')), 120_000, 100)

  const acknowledged = []
  await persist('POST /v1/tools/rows__execute/call', sql('CREATE TABLE IF NOT EXISTS entries (id, filler)'))
  const writer = (async () => {
    for (let id = 0; !load.signal.aborted; id += 1, await sleep(100)) {
      const insert = sql(`INSERT INTO entries VALUES (${id}, randomblob(5000))`)
      const answer = await api(entry(), 'POST /v1/tools/rows__execute/call', insert).catch(() => null)
      if (answer !== null && !answer.result.isError) acknowledged.push(id)
    }
  })()
  async function progress() {
    const target = acknowledged.length + 3
    await waitFor('more acknowledged rows', () => acknowledged.length >= target, 120_000)
  }
  async function expectEveryRow() {
    const expected = [...acknowledged]
    const select = sql('SELECT json_group_array(id) FROM entries')
    const { rows } = (await persist('POST /v1/tools/rows__query/call', select)).result.structuredContent
    const present = new Set(JSON.parse(rows[0][0]))
    expect(expected.filter((id) => !present.has(id))).toEqual([])
  }

  /** A start on a busy machine may outlast the usual wait. */
  const started = (node, starting) =>
    starting.catch((error) => {
      if (!node.isRunning) throw error
      return waitFor(`${node.id} to be ready`, () => api(node, 'GET /readyz').catch(() => false), 120_000, 200)
    })
  async function add() {
    const node = spare.shift()
    await started(node, joinThrough(node, [...members], (await persist('POST /v1/tokens', {})).token))
    members.add(node)
  }
  const fiveVoters = () =>
    raftWhen('five voters', ({ voters, votersOutgoing }) => voters.length === 5 && votersOutgoing.length === 0)
  /** A removal whose outcome was unknown may have taken effect, and its repeat then finds no such node. */
  async function remove({ id }) {
    const errors = new Set<string>()
    const hasSeen = (code) => [...errors].some((message) => message.includes(`"code":"${code}"`))
    const attempt = () =>
      api(entry(), `DELETE /v1/nodes/${id}`).catch(({ message }) => {
        errors.add(message.replace(/"traceId":"\w+"/, ''))
        return hasSeen('outcome-unknown') && hasSeen('not-found')
      })
    await waitFor(() => `the removal of ${id}: ${[...errors].join('\n')}`, attempt, 120_000, 100)
  }
  /** The owner's disk has the working copy, and the only copy of whatever was not replicated. */
  async function loseDisk() {
    const { volume } = await persist('GET /v1/servers/rows')
    const node = [...members].find(({ id }) => id === volume.node) ?? entry()
    const { leader } = await persist('GET /v1/raft')
    members.delete(node)
    const killedAt = performance.now()
    await node.kill('SIGKILL')
    rmSync(node.dataDir, { recursive: true, maxRetries: 5 })
    await expectEveryRow()
    const ms = Math.round(performance.now() - killedAt)
    console.log(`${node.id === leader ? 'leader' : 'follower'} replaced in ${ms} ms at load ${loadavg()[0]}`)
    expect((await persist('GET /v1/status')).blobs.missingCopies).toBeGreaterThan(0)
    await remove(node)
    await add()
    await fiveVoters()
    await progress()
  }

  await progress()
  for (let count = 0; count < 4; count += 1) await add()
  await fiveVoters()
  const originals = [...members]
  await loseDisk()

  for (const node of originals.filter((each) => members.has(each))) {
    await add()
    members.delete(node)
    await persist(`POST /v1/nodes/${node.id}/leave`, {})
    await waitFor(`${node.id} to leave`, () => !node.isRunning, 120_000)
    expect(node.exitCode).toBe(0)
    await fiveVoters()
  }
  await loseDisk()

  await Promise.all([...members].map((node) => node.kill('SIGTERM')))
  await Promise.all([...members].map((node) => started(node, node.restart())))
  await loseDisk()

  load.abort()
  await writer
  await expectEveryRow()
  await waitFor('every copy', async () => (await persist('GET /v1/status')).blobs.missingCopies === 0, 60_000)
  console.log(`${acknowledged.length} acknowledged rows`)
})
