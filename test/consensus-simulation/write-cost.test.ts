import { describe, expect, it } from 'vitest'
import { statusRefreshMs } from '../../src/cluster/consensus/limits.ts'
import { encodeWrite } from './key-value.ts'
import { drawPlan } from './plan.ts'
import type { Plan } from './plan.ts'
import { Simulation } from './simulation.ts'

// What a write costs three nodes together, in counts that do not depend on the machine.

const calm: Plan = {
  ...drawPlan(1),
  voters: 3,
  spares: 0,
  forms: false,
  clients: 0,
  safetyMs: 60_000,
  heartbeatMs: 100,
  electionTimeoutMs: 1000,
  snapshotEntries: 100_000,
  leaseReads: false,
  featureLevel: 4,
  turnUs: 200,
  mailUs: 50,
  lateUs: 0,
  fsyncUs: 1000,
  network: { delayUs: 300, lost: 0, repeated: 0, stale: 0, staleMs: 0, broken: 0, falselyGone: 0, livenessMs: 1000 },
  faults: [],
}

const electedMs = 4000
const counted = ['appendedEntries', 'framesOut', 'persistSyncs'] as const

type Cost = { entries: number; frames: number; fsyncs: number; latencyMs: number }

/** Each client writes again as soon as it has its answer. The first client uses the leader, and the rest take turns. */
async function costOf(load: { clients: number; ms: number }, changes: Partial<Plan> = {}): Promise<Cost> {
  const simulation = new Simulation({ ...calm, ...changes }, false)
  const { world, nodes } = simulation
  const counts = (): number[] =>
    counted.map((name) => nodes.reduce((sum, { life }) => sum + (life?.status_?.counters[name] ?? 0), 0))
  let before: number[] = []
  let [started, done, waitedUs] = [0, 0, 0]
  const write = (at: number): void => {
    const sinceUs = world.nowUs
    if (sinceUs > (electedMs + load.ms) * 1000) return
    started += 1
    const data = encodeWrite({ key: 'k', value: String(started), client: `c${at}`, number: 0 }, 0)
    simulation.node(at).life?.write(data, ({ kind }) => {
      if (kind === 'done') done += 1
      waitedUs += world.nowUs - sinceUs
      write(at)
    })
  }
  world.at(electedMs * 1000, 'load', () => {
    before = counts()
    const leader = nodes.findIndex((node) => node === simulation.leader())
    for (let client = 0; client < load.clients; client += 1) write(leader + client)
  })
  const { violation } = await simulation.play(electedMs + load.ms + 2 * statusRefreshMs)
  expect({ violation, done }).toEqual({ violation: null, done: started })
  const [entries = 0, frames = 0, fsyncs = 0] = counts().map((count, at) => (count - (before[at] ?? 0)) / done)
  return { entries: entries / nodes.length, frames, fsyncs, latencyMs: waitedUs / done / 1000 }
}

describe('a write', () => {
  it('among 64 clients shares its frames and fsyncs with many others', async () => {
    const { entries, frames, fsyncs } = await costOf({ clients: 64, ms: 300 })
    expect(entries).toBe(1)
    expect(frames).toBeLessThan(0.2)
    expect(fsyncs).toBeLessThan(0.08)
  })

  it('that is alone takes one round, and waits for no timer', async () => {
    const { entries, frames, fsyncs, latencyMs } = await costOf({ clients: 1, ms: 1000 })
    expect(entries).toBe(1)
    expect(frames).toBeLessThan(5)
    expect(fsyncs).toBeLessThanOrEqual(3)
    expect(latencyMs).toBeLessThan(3)
  })

  it('on a slow network does not wait for the round before it', async () => {
    const network = { ...calm.network, delayUs: 40_000 }
    const few = await costOf({ clients: 3, ms: 10_000 }, { network })
    const many = await costOf({ clients: 64, ms: 3000 }, { network })
    expect(many.latencyMs).toBeLessThan(1.3 * few.latencyMs)
  })
})
