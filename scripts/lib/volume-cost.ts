/** Measures what a volume adds to a call: the same server runs on one node with and without one, and the calls alternate. */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { startLocalCluster } from './local-cluster.ts'
import { repositoryRoot } from './node-process.ts'
import { median, quantile } from './table.ts'
import { untilHealthy } from './unreliable-servers.ts'
import { api } from './workflow-api.ts'

/** sql.js works in memory, so `save` writes the changed pages in place, as SQLite itself does. */
const createDatabase = `
  const database = new (await (await import('sql.js')).default()).Database()
  database.run('CREATE TABLE t (data)')
  database.run('WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 10240) INSERT INTO t SELECT randomblob(1000) FROM n')
  const file = fs.openSync(dir + '/data.db', 'w')
  let saved = Buffer.alloc(0)
  globalThis.execute = (sql) => {
    database.run(sql)
    const bytes = Buffer.from(database.export().buffer)
    for (let at = 0; at < bytes.length; at += 4096)
      if (!bytes.subarray(at, at + 4096).equals(saved.subarray(at, at + 4096))) fs.writeSync(file, bytes, at, 4096, at)
    fs.fsyncSync(file)
    saved = bytes
  }
  execute('SELECT 1')`
const insertRow = `execute('INSERT INTO t VALUES (randomblob(100))')`

export async function volumeCost(): Promise<[measure: string, result: string, target: string][]> {
  const folder = mkdtempSync(path.join(tmpdir(), 'quorate-volume-cost-'))
  const server = {
    command: process.execPath,
    args: [path.join(repositoryRoot, 'test/fixtures/volume-server.mjs')],
    placement: { where: { node: 'n1' } },
  }
  const servers = { plain: { ...server, env: { QUORATE_VOLUME: folder } }, stored: { ...server, volume: true } }
  const cluster = await startLocalCluster({ nodes: 3, servers })
  const node = cluster.node('n1')

  async function timed(name: string, code: string): Promise<number> {
    const startedAt = performance.now()
    const route = `POST /v1/tools/${name}__write/call`
    const { result } = await api<{ result: { isError?: boolean } }>(node, route, { arguments: { code } })
    if (result.isError === true) throw new Error(JSON.stringify(result))
    return performance.now() - startedAt
  }

  async function added(code: string, rounds: number): Promise<string> {
    const times = { plain: [] as number[], stored: [] as number[] }
    for (let round = 0; round < rounds; round++)
      for (const name of ['plain', 'stored'] as const) times[name].push(await timed(name, code))
    const [plain, stored] = [median(times.plain), median(times.stored)]
    const tail = quantile(times.stored, 0.95) - quantile(times.plain, 0.95)
    return `${(stored - plain).toFixed(2)} ms to ${plain.toFixed(2)} ms (p95: ${tail.toFixed(2)} ms)`
  }

  try {
    for (const name of Object.keys(servers)) {
      await untilHealthy(node, name, 1)
      await timed(name, createDatabase)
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
