import { randomUUID } from 'node:crypto'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { expect, it, onTestFinished, vi } from 'vitest'
import { startConsensus } from '../../../src/cluster/consensus/start.ts'
import { MemoryDisk, MemoryLogStore } from '../../doubles/memory-log-store.ts'
import { MemorySnapshots, MemorySnapshotStore } from '../../doubles/memory-snapshot-store.ts'
import { loadConfigObject } from '../../../src/config/load.ts'
import { OperatingError } from '../../../src/model/operating-error.ts'
import * as consensus from '../../../src/node/cluster/consensus.ts'
import { realPorts, startNode } from '../../../src/node/node.ts'
import { realClock } from '../../../src/std/clock.ts'
import { silentLog } from '../../../src/std/log/log.ts'
import { Hub } from '../../cluster/consensus/hub.ts'

vi.setConfig({ testTimeout: 120_000 })

const { openConsensus } = consensus

const startInMemory = (options, events) =>
  startConsensus(options, events, {
    store: new MemoryLogStore(new MemoryDisk()),
    snapshots: new MemorySnapshotStore(new MemorySnapshots()),
    makeTransport: (link) => new Hub().makeTransport(link),
    clock: realClock,
    afterIo: setImmediate,
    seed: 1,
    boot: randomUUID(),
    newClusterId: randomUUID(),
    freeBytes: async () => Infinity,
  })

/** `beforeServices` gets the callbacks through which consensus reports to the node. */
function start(beforeServices, attach, settings = {}) {
  vi.spyOn(consensus, 'openConsensus').mockImplementationOnce(async (options) => {
    const consensus = await openConsensus({ ...options, startConsensus: startInMemory })
    beforeServices(options)
    return consensus
  })
  const dataDir = mkdtempSync(path.join(tmpdir(), 'quorate-failed-start-'))
  const env = {
    QUORATE_NODE_ID: 'n1',
    QUORATE_NODE_DATA_DIR: dataDir,
    QUORATE_CLUSTER_SECRET: 'a secret of at least thirty-two bytes',
    QUORATE_LISTEN_HTTP: '127.0.0.1:0',
    QUORATE_LISTEN_PEER: '127.0.0.1:0',
  }
  const { config } = loadConfigObject(settings, { env })
  const options = { version: '0.0.0', stopAsked: new AbortController().signal, onFatal: vi.fn<() => void>(), attach }
  const starting = startNode(config, options, { ...realPorts(config), log: silentLog })
  onTestFinished(async () => {
    await (await starting.catch(() => null))?.stop()
    rmSync(dataDir, { recursive: true, force: true })
  })
  return starting
}

it('starts no services after consensus has failed', async () => {
  const error = new OperatingError('removed', 'this node was removed')
  const attach = vi.fn<() => void>()
  await expect(start(({ failed }) => failed(error), attach)).rejects.toBe(error)
  expect(attach).not.toHaveBeenCalled()
})

it('serves nothing from a state that diverged while the services were loading', async () => {
  const node = await start(({ lost }) => lost(new OperatingError('state-diverged', 'the state differs')))
  const response = await fetch(`${node.urls.http}/v1/kv?consistency=stale`)
  expect([response.status, await response.text()]).toEqual([503, expect.stringContaining('the state differs')])
})

it('reports a failure during the wait of failFast.connect, instead of a later connection error', async () => {
  const error = new OperatingError('storage-failed', 'cannot write the log')
  const silent = { command: process.execPath, args: ['-e', 'process.stdin.resume()'], startTimeoutMs: 600_000 }
  const starting = start(
    () => undefined,
    ({ failed }) => void setImmediate(() => failed(error)),
    { orchestration: { failFast: { connect: true } }, mcpServers: { silent } },
  )
  await expect(starting).rejects.toBe(error)
})
