/**
 * Blob stores on real directories that share one table of references. Requests are plain calls, and the clock is
 * manual.
 */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { onTestFinished, vi } from 'vitest'
import { BlobFiles } from '../../src/blobs/files.ts'
import { BlobStore } from '../../src/blobs/store.ts'
import { OperatingError } from '../../src/model/operating-error.ts'
import { realFiles } from '../../src/std/os/files.ts'
import { silentLog } from '../../src/std/log/log.ts'
import { Random } from '../../src/std/random.ts'
import { ManualClock } from '../cluster/consensus/manual-clock.ts'

export function blobCluster(ids = ['n1', 'n2', 'n3'], barrier = async () => undefined) {
  const root = mkdtempSync(path.join(tmpdir(), 'quorate-blobs-'))
  const clock = new ManualClock()
  const handlers = new Map()
  const down = new Set()
  const replies = []
  const withoutLog = new Set()
  const nodes = ids.map((node) => {
    const dataDir = path.join(root, node)
    const rpc = {
      handle: ({ name }, handler) => handlers.set(`${node}/${name}`, handler),
      async request(to, { name }, input) {
        if (down.has(to)) throw new OperatingError('server-unavailable', 'unreachable')
        const reply = await handlers.get(`${to}/${name}`)(input, { from: node })
        replies.push(reply?.length ?? 0)
        return reply
      },
    }
    const members = {
      members: () => ({ voters: withoutLog.has(node) ? [] : [...ids], votersOutgoing: [], learners: [] }),
      nodes: () => ids,
      barrier,
    }
    const ports = { clock, random: new Random(1), log: silentLog }
    const store = new BlobStore({ node, files: new BlobFiles(realFiles, dataDir), rpc, ...members, ...ports })
    return { node, dataDir, rpc, store, fileOf: ({ key }) => path.join(dataDir, 'blobs', key) }
  })
  onTestFinished(() => {
    for (const { store } of nodes) store.stop()
    rmSync(root, { recursive: true, force: true, maxRetries: 5 })
  })
  /** Moves the clock in steps until the check passes. */
  const until = (check, stepMs = 1000) =>
    vi.waitFor(() => (clock.advance(stepMs), check()), { timeout: 20_000, interval: 5 })
  return { root, clock, nodes, down, withoutLog, replies, until }
}
