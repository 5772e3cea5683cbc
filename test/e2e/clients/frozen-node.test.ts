/** A real bridge whose node freezes. The server runs on n3, and the bridge starts on n1. */
import { once } from 'node:events'
import { mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { connect, createServer } from 'node:net'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { pipeline } from 'node:stream'
import { Client } from '@modelcontextprotocol/sdk/client/index.js'
import { StdioClientTransport } from '@modelcontextprotocol/sdk/client/stdio.js'
import { expect, it, onTestFinished } from 'vitest'
import { scriptCommand } from '../../../scripts/lib/child-script.ts'
import { startLocalCluster } from '../../../scripts/lib/local-cluster.ts'
import { builtCli } from '../../../scripts/lib/node-process.ts'
import { untilHealthy } from '../../../scripts/lib/unreliable-servers.ts'

it('keeps further calls from a frozen node, and sends each once to another', { timeout: 180_000 }, async () => {
  const folder = mkdtempSync(path.join(tmpdir(), 'quorate-frozen-'))
  const effects = { ...scriptCommand('effects-server', folder), placement: { where: { node: 'n3' } } }
  const cluster = await startLocalCluster({ nodes: 3, servers: { effects } })
  const client = new Client({ name: 'test', version: '1' })
  onTestFinished(async () => {
    await cluster.node('n1').kill('SIGCONT')
    await client.close()
    await cluster.stop()
    rmSync(folder, { recursive: true })
  })
  for (const node of cluster.nodes) await untilHealthy(node, 'effects', 1)
  const relayToN2 = createServer((socket) => {
    pipeline(socket, connect(Number(new URL(cluster.node('n2').url).port), '127.0.0.1'), socket, () => undefined)
  })
  await once(relayToN2.listen(0, '127.0.0.1'), 'listening')
  onTestFinished(() => void relayToN2.close())
  const probed = once(relayToN2, 'connection')
  const args = [builtCli, 'stdio', '--url', `${cluster.node('n1').url},http://127.0.0.1:${relayToN2.address().port}`]
  await client.connect(new StdioClientTransport({ command: process.execPath, args, stderr: 'ignore' }))
  const act = (key: string, sleepMs = 0, options = {}) =>
    client.callTool({ name: 'effects__act', arguments: { key, sleepMs } }, undefined, options)
  const startsOf = (key: string): number =>
    readFileSync(path.join(folder, 'effects'), 'utf8').split(`"start","key":"${key}"`).length - 1

  // These leave idle connections, to which a call could be written at once. The pings measure the link without load.
  await Promise.all(Array.from({ length: 12 }, () => act('warm', 1000)))
  for (let count = 0; count < 20; count += 1) await client.ping()
  await cluster.node('n1').kill('SIGSTOP')
  const first = act('first').catch(() => undefined)
  // The bridge marks n1 as not responding before it probes n2, and leaves n1 only when this process has relayed the
  // answer.
  await probed
  const cancelling = new AbortController()
  const cancelled = act('cancelled', 0, { signal: cancelling.signal }).catch(() => undefined)
  const keys = ['a', 'b', 'c', 'd']
  const delayed = keys.map((key) => act(key))
  cancelling.abort()
  await Promise.all([...delayed, cancelled])

  await cluster.node('n1').kill('SIGCONT')
  await first
  expect([...keys, 'cancelled'].map(startsOf)).toEqual([1, 1, 1, 1, 0])
  expect(startsOf('first')).toBeLessThanOrEqual(1)
})
