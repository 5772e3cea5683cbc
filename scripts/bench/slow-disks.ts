/**
 * One writer on three nodes whose every sync is slow, for this build, the last release and etcd in turn. strace adds
 * the delay to the running processes, so it needs Linux and the right to trace them.
 *
 *   npm run bench -- slow-disks [--sync-ms 700] [--seconds 40]
 */
import { spawn, type ChildProcess } from 'node:child_process'
import { once } from 'node:events'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import { startEtcdSystems, startQuorate, type KvSystem } from './lib/kv-systems.ts'
import { findPeer } from './lib/peers.ts'
import { lastRelease, releasedBuild } from '../lib/released-build.ts'
import { printTable } from '../lib/table.ts'

const { values: flags } = parseArgs({
  options: { 'sync-ms': { type: 'string', default: '700' }, seconds: { type: 'string', default: '40' } },
})
const strace = findPeer('strace', "install your distribution's package") ?? process.exit(1)

async function slowDown(pid: number): Promise<ChildProcess> {
  const inject = `inject=fsync,fdatasync:delay_exit=${Number(flags['sync-ms']) * 1000}`
  const tracer = spawn(strace, [
    '-f',
    '-o',
    '/dev/null',
    '-e',
    'trace=fsync,fdatasync',
    '-e',
    inject,
    '-p',
    String(pid),
  ])
  const said = String(await once(tracer.stderr, 'data'))
  if (!said.includes('attached')) throw new Error(said)
  return tracer
}

function requestsOf({ protocol }: KvSystem, target: string): { write(): Promise<Response>; term(): Promise<number> } {
  const send = (method: string, route: string, body?: string): Promise<Response> =>
    fetch(`http://${target}${route}`, {
      method,
      headers: { 'content-type': 'application/json' },
      ...(body && { body }),
    })
  const isEtcd = protocol === 'etcd-http'
  return {
    write: () =>
      isEtcd ? send('POST', '/v3/kv/put', '{"key":"YQ==","value":"YQ=="}') : send('PUT', '/v1/kv/a', '"a"'),
    async term() {
      const status = await (isEtcd ? send('POST', '/v3/maintenance/status', '{}') : send('GET', '/v1/status'))
      return Number(/"(?:term|raftTerm)":"?(\d+)/.exec(await status.text())?.[1])
    },
  }
}

async function measure(system: KvSystem): Promise<string[]> {
  const tracers: ChildProcess[] = []
  try {
    // The writes of the start must be over, or the node that is slowed first would look worse than the others.
    await sleep(3000)
    const [leader = ''] = await system.targets()
    const requests = requestsOf(system, leader)
    const firstTerm = await requests.term()
    tracers.push(...(await Promise.all(system.pids.map(slowDown))))
    const counts = { made: 0, failed: 0 }
    for (const end = performance.now() + Number(flags.seconds) * 1000; performance.now() < end;) {
      const response = await requests.write()
      await response.text()
      counts[response.ok ? 'made' : 'failed'] += 1
      if (!response.ok) await sleep(100)
    }
    return [system.name, ...[counts.made, counts.failed, (await requests.term()) - firstTerm].map(String)]
  } finally {
    for (const tracer of tracers) tracer.kill()
    await system.stop()
  }
}

const dir = await mkdtemp(path.join(tmpdir(), 'quorate-slow-disks-'))
try {
  const { cli } = await releasedBuild()
  const rows = [
    await measure(await startQuorate({ name: 'this build', dir: path.join(dir, 'build') })),
    await measure(await startQuorate({ name: lastRelease.version, dir: path.join(dir, 'release'), cli })),
  ]
  const [etcd] = await startEtcdSystems(path.join(dir, 'etcd'))
  if (etcd !== undefined) rows.push(await measure(etcd))
  printTable(['system', 'writes', 'failed', 'elections'], rows)
} finally {
  await rm(dir, { recursive: true, force: true })
}
