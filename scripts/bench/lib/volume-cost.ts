/**
 * Measures what a volume adds to a call: the same server runs on one node with and without one, and the calls
 * alternate. Then measures the CPU time of all nodes per small write, as the volume grows.
 */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { startLocalCluster, type LocalNode } from '../../lib/local-cluster.ts'
import { repositoryRoot } from '../../lib/node-process.ts'
import { cpuMs, descendantsOf } from '../../lib/processes.ts'
import { median, quantile } from '../../lib/table.ts'
import { untilHealthy } from '../../lib/unreliable-servers.ts'
import { api } from '../../lib/workflow-api.ts'

const createDatabase = `
  globalThis.database = new (await import('node:sqlite')).DatabaseSync(dir + '/data.db')
  database.exec('CREATE TABLE t (data)')
  database.exec('WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 10240) INSERT INTO t SELECT randomblob(1000) FROM n')`
const insertRow = `database.exec('INSERT INTO t VALUES (randomblob(100))')`

const smallWrite = `fs.writeFileSync(dir + '/small', String(Math.random()))`
const manyFiles = `for (let count = 0; count < 20_000; count++) {
  if (count % 200 === 0) fs.mkdirSync(dir + '/d' + count / 200)
  fs.writeFileSync(dir + '/d' + Math.floor(count / 200) + '/' + count, String(count))
}`
const largeFile = `fs.writeFileSync(dir + '/large', (await import('node:crypto')).randomBytes(100e6))`
/** As SQLite commits a row: a journal, the header and one page. */
const changePages = `
  fs.writeFileSync(dir + '/large-journal', Buffer.alloc(8192, 1))
  const file = fs.openSync(dir + '/large', 'r+')
  for (const at of [24, Math.floor(Math.random() * 99e6)]) fs.writeSync(file, String(Math.random()), at)
  fs.closeSync(file)
  fs.rmSync(dir + '/large-journal')`

type Row = [measure: string, result: string, target: string]

const server = {
  command: process.execPath,
  args: [path.join(repositoryRoot, 'test/fixtures/volume-server.mjs')],
  placement: { where: { node: 'n1' } },
}

async function timed(node: LocalNode, name: string, code: string): Promise<number> {
  const startedAt = performance.now()
  const route = `POST /v1/tools/${name}__write/call`
  const { result } = await api<{ result: { isError?: boolean } }>(node, route, { arguments: { code } })
  if (result.isError === true) throw new Error(JSON.stringify(result))
  return performance.now() - startedAt
}

export async function volumeCost(): Promise<Row[]> {
  return [...(await addedTime()), ...(await cpuPerWrite())]
}

/**
 * Compares a lone write with a key write, and the rate of a server that takes one call at a time with that of an
 * unlimited one.
 */
export async function writeCost(): Promise<Row[]> {
  const servers = { free: { ...server, volume: true }, serial: { ...server, volume: true, concurrencyMax: 1 } }
  const cluster = await startLocalCluster({ nodes: 3, servers })
  const node = cluster.node('n1')
  const write = (name: string) => (): Promise<unknown> => timed(node, name, smallWrite)
  try {
    for (const name of Object.keys(servers)) await untilHealthy(node, name, 1)
    const pids = cluster.nodes.flatMap(({ pid }) => [pid, ...descendantsOf(pid).map((child) => child.pid)])
    const totalMs = (): number => pids.reduce((sum, pid) => sum + (cpuMs(pid) ?? 0), 0)
    const kinds = {
      key: { clients: 1, calls: 50, act: () => api(node, 'PUT /v1/kv/key', { value: Math.random() }) },
      lone: { clients: 1, calls: 50, act: write('free') },
      free: { clients: 32, calls: 8, act: write('free') },
      serial: { clients: 32, calls: 8, act: write('serial') },
    }
    const sums = new Map(Object.values(kinds).map((kind) => [kind, { times: [] as number[], ms: 0, cpuMs: 0 }]))
    // The first two rounds warm up.
    for (let round = 0; round < 6; round++)
      for (const [{ clients, calls, act }, sum] of sums) {
        if (round === 2) Object.assign(sum, { times: [], ms: 0, cpuMs: 0 })
        const [startedAt, before] = [performance.now(), totalMs()]
        const client = async (): Promise<void> => {
          for (let count = 0; count < calls; count++) {
            const sentAt = performance.now()
            await act()
            sum.times.push(performance.now() - sentAt)
          }
        }
        await Promise.all(Array.from({ length: clients }, client))
        sum.ms += performance.now() - startedAt
        sum.cpuMs += totalMs() - before
      }
    const [key, lone, free, serial] = Array.from(sums.values(), (sum) => ({
      ms: median(sum.times),
      cpuMs: sum.cpuMs / sum.times.length,
      rate: (1000 * sum.times.length) / sum.ms,
    }))
    if (!key || !lone || !free || !serial) throw new Error('a kind of write was not measured')
    const ratio = (ours: number, base: number, unit: string): string =>
      `${(ours / base).toFixed(2)} (${ours.toFixed(1)} to ${base.toFixed(1)} ${unit})`
    return [
      ['a lone small write to a volume, in key writes', ratio(lone.ms, key.ms, 'ms'), '<= 3'],
      ['  by the CPU time of all nodes and servers', ratio(lone.cpuMs, key.cpuMs, 'ms'), ''],
      ['32 writers with concurrencyMax: 1, against no limit', ratio(serial.rate, free.rate, 'a second'), '>= 0.5'],
    ]
  } finally {
    await cluster.stop()
  }
}

export async function cpuPerWrite(): Promise<Row[]> {
  const stored = { ...server, volume: true, timeoutMs: 120_000 }
  const cluster = await startLocalCluster({ nodes: 3, servers: { empty: stored, files: stored, large: stored } })
  const node = cluster.node('n1')
  const writes = { empty: ['', smallWrite], files: [manyFiles, smallWrite], large: [largeFile, changePages] } as const
  const used = { empty: 0, files: 0, large: 0 }
  const [rounds, batch] = [3, 16]
  try {
    for (const [name, [fill, write]] of Object.entries(writes)) {
      await untilHealthy(node, name, 1)
      for (const code of [fill, ...Array<string>(batch).fill(write)]) await timed(node, name, code)
    }
    const pids = cluster.nodes.flatMap(({ pid }) => [pid, ...descendantsOf(pid).map((child) => child.pid)])
    const totalMs = (): number => pids.reduce((sum, pid) => sum + (cpuMs(pid) ?? 0), 0)
    for (let round = 0; round < rounds; round++)
      for (const name of ['empty', 'files', 'large'] as const) {
        const before = totalMs()
        for (let count = 0; count < batch; count++) await timed(node, name, writes[name][1])
        used[name] += (totalMs() - before) / (rounds * batch)
      }
    const ratio = (ms: number): string => `${(ms / used.empty).toFixed(1)} times (${ms.toFixed(0)} ms)`
    return [
      ['CPU of all nodes and servers per small write to an empty volume', `${used.empty.toFixed(0)} ms`, ''],
      ['  beside 20,000 files', ratio(used.files), '< 3 times'],
      ['  to two pages of a 100 MB file', ratio(used.large), '< 5 times'],
    ]
  } finally {
    await cluster.stop()
  }
}

async function addedTime(): Promise<Row[]> {
  const folder = mkdtempSync(path.join(tmpdir(), 'quorate-volume-cost-'))
  const servers = { plain: { ...server, env: { QUORATE_VOLUME: folder } }, stored: { ...server, volume: true } }
  const cluster = await startLocalCluster({ nodes: 3, servers })
  const node = cluster.node('n1')

  async function added(code: string, rounds: number): Promise<string> {
    const times = { plain: [] as number[], stored: [] as number[] }
    for (let round = 0; round < rounds; round++)
      for (const name of ['plain', 'stored'] as const) times[name].push(await timed(node, name, code))
    const [plain, stored] = [median(times.plain), median(times.stored)]
    const tail = quantile(times.stored, 0.95) - quantile(times.plain, 0.95)
    return `${(stored - plain).toFixed(2)} ms to ${plain.toFixed(2)} ms (p95: ${tail.toFixed(2)} ms)`
  }

  try {
    for (const name of Object.keys(servers)) {
      await untilHealthy(node, name, 1)
      await timed(node, name, createDatabase)
    }
    return [
      ['a volume adds to a small write to 10 MiB of SQLite', await added(insertRow, 100), '< 50 ms'],
      ['  to a writing tool that changes nothing', await added('', 1000), '< 1 ms'],
    ]
  } finally {
    await cluster.stop()
    rmSync(folder, { recursive: true })
  }
}
