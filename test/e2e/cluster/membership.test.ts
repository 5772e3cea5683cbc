import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { startLocalCluster } from '../../../scripts/lib/local-cluster.ts'
import type { LocalCluster, LocalNode } from '../../../scripts/lib/local-cluster.ts'
import { waitFor } from '../../wait.ts'
import { errorCode, getJson, putUntilDone, request } from '../http-json.ts'
import type { Answer } from '../http-json.ts'
import { spawnCli } from '../built-cli.ts'

// Three real processes that snapshot every few entries.
const snapshotEntries = 40
let cluster: LocalCluster

beforeAll(async () => {
  cluster = await startLocalCluster({ nodes: 3, config: { consensus: { snapshotEntries } } })
})

afterAll(async () => {
  await cluster.stop()
})

describe('a cluster with snapshots', () => {
  it('compacts its log, and recovers everything after all nodes are killed', async () => {
    for (let n = 0; n < 3 * snapshotEntries; n += 1) await write(`snap/${n}`, n)
    for (const each of cluster.nodes) {
      const raft = await waitFor(`a snapshot at ${each.id}`, async () => {
        const view = await getJson(`${each.url}/v1/raft`)
        return Number(view['snapshotIndex']) > snapshotEntries ? view : null
      })
      expect(Number(raft['snapshotIndex'])).toBeLessThanOrEqual(Number(raft['appliedIndex']))
    }
    await Promise.all(cluster.nodes.map((each) => each.kill('SIGKILL')))
    await Promise.all(cluster.nodes.map((each) => each.restart()))
    for (const each of cluster.nodes) {
      expect(await metric(each, 'quorate_snapshots_total{direction="restored"}')).toBeGreaterThan(0)
      const listed = await waitFor(`the keys at ${each.id}`, async () => {
        const answer = await request(`${each.url}/v1/kv?prefix=snap/&limit=1000`)
        return answer.status === 200 ? answer.body : null
      })
      expect(listed['entries']).toHaveLength(3 * snapshotEntries)
    }
  })

  it('catches up a node that is behind the compacted log', async () => {
    const leader = await cluster.leader()
    const away = cluster.nodes.find((each) => each.id !== leader)
    if (away === undefined) throw new Error('there is no follower')
    await away.kill('SIGKILL')
    const value = 'x'.repeat(2000)
    for (let n = 0; n < 300; n += 20) {
      await Promise.all(Array.from({ length: 20 }, (_, at) => write(`away/${n + at}`, value, away)))
    }
    await away.restart()
    const listed = await getJson(`${away.url}/v1/kv?prefix=away/&limit=1000`)
    expect(listed['entries']).toHaveLength(300)
    const [mine, theirs] = await Promise.all(
      [away.url, node(leader).url].map((url) => getJson(`${url}/v1/kv?limit=1000`)),
    )
    expect(mine?.['entries']).toEqual(theirs?.['entries'])
  })
})

describe('while the leader is killed', () => {
  it('a write that is retried under its key is applied once, and answered alike by every node', async () => {
    const leader = node(await cluster.leader())
    const living = cluster.nodes.filter((each) => each !== leader)
    const from = Number((await getJson(`${living[0]?.url}/v1/kv?limit=1`))['revision']) + 1
    const revisions = new Map<string, number>()
    let begun = 0
    const retried = async (name: string): Promise<void> => {
      for (let turn = 0; ; turn += 1) {
        begun += 1
        const answer = await putOnce(living[turn % living.length], name).catch(() => null)
        if (answer?.status !== 200) continue
        revisions.set(name, Number(answer.body['revision']))
        return
      }
    }
    const writers = Array.from({ length: 8 }, async (_, writer) => {
      for (let n = 0; n < 15; n += 1) await retried(`once/${writer}-${n}`)
    })
    await waitFor('writes under way', () => begun > 20)
    await leader.kill('SIGKILL')
    await Promise.all(writers)
    await leader.restart()
    for (const [name, revision] of revisions) {
      for (const each of cluster.nodes) {
        const answer = await waitFor(`${name} at ${each.id}`, async () => {
          const found = await putOnce(each, name)
          return found.status === 503 ? null : found
        })
        expect([name, answer.status, answer.body['revision']]).toEqual([name, 200, revision])
      }
    }
    const told = await watched(node(living[0]?.id ?? ''), { pattern: 'once/*', from, count: revisions.size })
    expect(new Map(told.map(({ key, revision }) => [key, revision]))).toEqual(revisions)
    expect(told).toHaveLength(revisions.size)
    const reused = await request(`${living[0]?.url}/v1/kv/once/0-0`, {
      method: 'PUT',
      body: '"another value"',
      headers: { 'idempotency-key': 'once/0-0' },
    })
    expect([reused.status, errorCode(reused)]).toEqual([400, 'bad-request'])
  })

  it('a watch misses nothing and repeats nothing, on the killed node and on the others', async () => {
    const leader = node(await cluster.leader())
    const watches = cluster.nodes.map((each) => new WatchProcess(['kv', 'watch', 'watched/*', '--url', each.url]))
    try {
      await putUntilDone(`${leader.url}/v1/kv/watched/first`, 0)
      await waitFor('all to watch', async () => {
        await putUntilDone(`${leader.url}/v1/kv/watched/first`, 0)
        return watches.every((watch) => watch.lines().length > 0)
      })
      const living = cluster.nodes.filter((each) => each !== leader)
      const acknowledged = new Map<string, number>()
      for (let n = 0; n < 60; n += 1) {
        if (n === 20) await leader.kill('SIGKILL')
        const key = `watched/${n}`
        const answer = await putUntilDone(`${living[n % 2]?.url}/v1/kv/${key}`, n)
        if (answer.status === 200) acknowledged.set(key, Number(answer.body['revision']))
      }
      expect(acknowledged.size).toBeGreaterThan(50)
      await leader.restart()
      const last = await putUntilDone(`${leader.url}/v1/kv/watched/last`, 'end')
      for (const watch of watches) {
        await waitFor('the last change', () => watch.lines().some(({ key }) => key === 'watched/last'), 20_000)
        const told = watch.lines()
        const revisions = told.map(({ revision }) => revision)
        expect(revisions).toEqual([...new Set(revisions)].sort((a, b) => a - b))
        expect(revisions.at(-1)).toBe(last.body['revision'])
        const seen = new Map(told.map(({ key, revision }) => [key, revision]))
        expect([...acknowledged].filter(([key, revision]) => seen.get(key) !== revision)).toEqual([])
      }
    } finally {
      await Promise.all(watches.map((watch) => watch.end()))
    }
  })
})

function node(id: string): LocalNode {
  return cluster.node(id)
}

async function write(key: string, value: unknown, but?: LocalNode): Promise<void> {
  const via = cluster.nodes.find((each) => each !== but)
  const answer = await putUntilDone(`${via?.url}/v1/kv/${key}`, value)
  expect(answer.status, JSON.stringify(answer.body)).toBe(200)
}

function putOnce(via: LocalNode | undefined, key: string): Promise<Answer> {
  return request(`${via?.url}/v1/kv/${key}`, {
    method: 'PUT',
    body: JSON.stringify(key),
    headers: { 'idempotency-key': key, 'x-request-timeout-ms': '1000' },
  })
}

async function metric(of: LocalNode, name: string): Promise<number> {
  const text = await (await fetch(`${of.url}/metrics`)).text()
  const line = text.split('\n').find((each) => each.startsWith(`${name} `))
  return Number(line?.split(' ').at(-1) ?? Number.NaN)
}

type Told = { readonly key: string; readonly revision: number }

/** The requested number of changes from an HTTP watch, and any that follow immediately. */
async function watched(via: LocalNode, what: { pattern: string; from: number; count: number }): Promise<Told[]> {
  const { pattern, from, count } = what
  const query = new URLSearchParams({ watch: pattern, from: String(from) })
  const abort = new AbortController()
  const response = await fetch(`${via.url}/v1/kv?${query.toString()}`, { signal: abort.signal })
  expect(response.status).toBe(200)
  let text = ''
  const decoder = new TextDecoder()
  const told = (): Told[] =>
    [...text.matchAll(/event: put\ndata: (.*)\n\n/g)].map((match) => JSON.parse(match[1] ?? '') as Told)
  for await (const chunk of response.body ?? []) {
    text += decoder.decode(chunk, { stream: true })
    if (told().length >= count) break
  }
  abort.abort()
  return told()
}

/** `quorate kv watch` as a process: what it has printed so far. */
class WatchProcess {
  readonly #child
  readonly #closed: Promise<void>
  #text = ''

  constructor(args: readonly string[]) {
    const child = spawnCli(args, { stdio: ['ignore', 'pipe', 'ignore'] })
    child.stdout.on('data', (chunk: Buffer) => (this.#text += chunk.toString()))
    this.#child = child
    this.#closed = new Promise((resolve) => {
      child.once('close', () => resolve())
    })
  }

  lines(): readonly Told[] {
    const whole = this.#text.split('\n').slice(0, -1)
    return whole.map((line) => {
      const [revision, , key = ''] = line.split('\t')
      return { revision: Number(revision), key }
    })
  }

  async end(): Promise<void> {
    this.#child.kill('SIGINT')
    await this.#closed
  }
}
