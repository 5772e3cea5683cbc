/**
 * What distance costs: `npm run bench -- distance [--round-trips 2,80,200] [--release] [--only ROW]`. Three real nodes
 * are equally far apart, and the client is beside a follower. Each figure is a median time, divided by the round trip.
 * etcd runs the rows that apply to it, if it is installed.
 *
 * The delay comes from a proxy, which hides TCP's own windows. So large transfers take longer on a real network.
 */
import { loadavg } from 'node:os'
import { commandLine } from '../lib/command-line.ts'
import { builtCli } from '../lib/node-process.ts'
import { lastRelease, releasedBuild } from '../lib/released-build.ts'
import { printTable } from '../lib/table.ts'
import { measureEtcd } from './distance/etcd.ts'
import { measureQuorate } from './distance/quorate.ts'
import type { Figures } from './distance/timing.ts'
import { findPeer } from './lib/peers.ts'

const options = commandLine('bench -- distance', 'Measure operations in round trips between nodes.')
  .option('--round-trips <ms,...>', 'the distances between the nodes', '2,80,200')
  .option('--release', `measure ${lastRelease.version} too`)
  .option('--only <text>', 'only the rows whose name contains this', '')
  .parse()
  .opts<{ roundTrips: string; release?: true; only: string }>()
const etcd = findPeer('etcd', 'see https://etcd.io/docs/latest/install/')
const isWanted = (row: string): boolean => row.includes(options.only)

for (const roundTripMs of options.roundTrips.split(',').map(Number)) {
  const run = { roundTripMs, isWanted }
  const columns = new Map<string, Figures>([['this build', await measureQuorate(builtCli, run)]])
  if (options.release) columns.set(lastRelease.version, await measureQuorate((await releasedBuild()).cli, run))
  if (etcd !== undefined) columns.set('etcd', await measureEtcd(etcd, run))
  const rows = [...(columns.get('this build')?.keys() ?? [])].map((row) => [
    row,
    ...[...columns.values()].map((figures) => figures.get(row)?.toFixed(1) ?? '-'),
  ])
  console.log(`\n${roundTripMs} ms between the nodes; machine load ${loadavg()[0]?.toFixed(1)}`)
  printTable(['round trips', ...columns.keys()], rows)
}
