/**
 * Measures gather and resolve against the number of resources, on the server's node and through another node.
 * `npm run bench -- gather [--sizes 100,300,1000] [--rounds 15]`
 */
import assert from 'node:assert/strict'
import { parseArgs } from 'node:util'
import { ApiClient } from '../../src/api/client/client.ts'
import { resourceGather, resourceResolve } from '../../src/features/clients/resources/operations.ts'
import { waitFor } from '../../test/wait.ts'
import { scriptCommand } from '../lib/child-script.ts'
import { startLocalCluster } from '../lib/local-cluster.ts'
import { median, printTable } from '../lib/table.ts'

const { values } = parseArgs({
  options: { sizes: { type: 'string', default: '100,300,1000' }, rounds: { type: 'string', default: '15' } },
})
const sizes = values.sizes.split(',').map(Number)
const rounds = Number(values.rounds)
assert(
  [...sizes, rounds].every((value) => Number.isInteger(value) && value > 0),
  '--sizes and --rounds take positive integers',
)

const servers = Object.fromEntries(
  sizes.map((size) => [
    `s${size}`,
    {
      ...scriptCommand('bench/resource-server', String(size)),
      domains: [`d${size}`],
      placement: { where: { node: 'n1' } },
    },
  ]),
)
const cluster = await startLocalCluster({ nodes: 2, servers })
try {
  const rows = [
    ...(await measure('local', cluster.node('n1').url)),
    ...(await measure('forwarded', cluster.node('n2').url)),
  ]
  printTable(['path', 'resources', 'gather median ms', 'max ms', 'cost per resource', 'resolve median ms'], rows)
  console.log('Cost per resource is relative to the first size; 1x or less means linear growth.')
} finally {
  await cluster.stop()
}

async function measure(path: string, url: string): Promise<string[][]> {
  const client = new ApiClient({ urls: url })
  const isReady = async (): Promise<boolean> =>
    (await client.call(resourceGather, { failFast: false })).servers.length === sizes.length
  await waitFor('the servers', isReady, 60_000)
  const rows: string[][] = []
  let baseline: number | undefined
  for (const size of sizes) {
    const domain = `d${size}`
    const gathers = await time(async () =>
      assert.equal((await client.call(resourceGather, { domain })).servers[0]?.resources.length, size),
    )
    const resolves = await time(async () =>
      assert.equal((await client.call(resourceResolve, { domain, name: 'prodct 0' })).entity.name, 'product 0'),
    )
    const cost = median(gathers) / size
    baseline ??= cost
    rows.push([
      path,
      String(size),
      median(gathers).toFixed(1),
      Math.max(...gathers).toFixed(1),
      `${(cost / baseline).toFixed(2)}x`,
      median(resolves).toFixed(1),
    ])
  }
  await client.close()
  return rows
}

async function time(work: () => Promise<void>): Promise<number[]> {
  const durations: number[] = []
  for (let round = 0; round < rounds; round += 1) {
    const startedAt = performance.now()
    await work()
    durations.push(performance.now() - startedAt)
  }
  return durations
}
