/** The records of masked values last as long as the data that they describe, and count toward its limits. */
import { expect, it, onTestFinished } from 'vitest'
import { limits, newestParts, restoreBackup, workflowState } from '../world/cluster.ts'
import { poll, post, reads, withZones } from './with-zones.ts'

const tablesOf = ({ parts }) => parts.cluster.module(workflowState).tables
const waiting = { inputs: { properties: { zone: {} } }, steps: { go: { signal: {} } } }

/** Stores a key and a remembered value, and leaves a run and its child waiting before they write a marker. */
async function leaveRecords({ cluster, list, outcome, start }) {
  const zone = '${{ steps.s.output.body[0].zone }}'
  const remembering = (steps: object) => outcome({ steps, remember: { zone }, concurrency: { max: 1 } })
  const polling = (read: object) => remembering({ s: read, write: poll('steps.s.output.body') })
  list({ s: [1], t: [1] })
  const write = (body: string) => ({ ...post(body), dependsOn: 'go', continueOnError: true })
  await cluster.admin('PUT /workflows/child', { ...waiting, steps: { ...waiting.steps, write: write('inputs.zone') } })
  const parent = await start({
    steps: { s: reads.s, go: { workflow: 'child', arguments: { zone } }, write: write('steps.s.output.body') },
  })
  expect(await polling(reads.s)).toBe('succeeded')
  const isWaiting = async () => (await cluster.admin('GET /runs?workflow=child')).runs[0]
  const child = (await cluster.waitFor('the child', isWaiting)).id
  return { parent, child, polling, recalling: () => remembering({ s: reads.s, use: post('memory.zone') }) }
}

async function saveSnapshots(cluster): Promise<void> {
  const { state } = newestParts(cluster)().cluster
  const index = state.appliedIndex
  const hasSnapshot = ({ parts }) => parts.consensus.status().raft.snapshotIndex >= index
  for (let n = 0; !cluster.machines.every(hasSnapshot); n++) {
    expect(n).toBeLessThan(1000)
    await cluster.admin('PUT /kv/filler', { value: n })
  }
}

const disruptions = {
  async 'a restart from snapshots'(cluster) {
    await saveSnapshots(cluster)
    for (const machine of cluster.machines) machine.cutPower()
    await cluster.start()
  },
  async 'the loss of each disk in turn'(cluster) {
    await saveSnapshots(cluster)
    for (const machine of cluster.machines.slice()) {
      machine.cutPower()
      machine.wipe()
      await cluster.time.sleep(30_000)
      await cluster.admin(`DELETE /nodes/${machine.id}?force=true`)
      await cluster.join(machine)
      const isVoter = ({ parts }) => parts.consensus.status().raft?.configuration.voters.includes(machine.id)
      await cluster.waitFor(`${machine.id} to vote`, () => cluster.machines.every(isVoter), 300_000)
    }
  },
  async 'a restore'(cluster, parent: string) {
    await restoreBackup(cluster)
    await cluster.admin(`POST /runs/${parent}/resume`, {})
    await cluster.time.sleep(3000)
  },
}

it.each(Object.entries(disruptions))('knows the masked tasks, inputs, keys and values after %s', (_, disrupt) =>
  withZones({ nodes: 3, config: { consensus: { snapshotEntries: 100 } } }, async (world) => {
    const { cluster, settled, writes, unmask } = world
    const { parent, child, polling, recalling } = await leaveRecords(world)
    await disrupt(cluster, parent)

    await cluster.admin(`POST /runs/${child}/signal`, { step: 'go' })
    for (const id of [child, parent]) expect((await settled(id)).steps.write.error.message).toMatch(/api\.public/)
    expect(await recalling()).toMatch(/not sent.*api\.public/)
    expect(await polling(reads.t)).toMatch(/deduplication key equals one from server s/)
    await unmask()
    expect(await polling(reads.s)).toBe('succeeded')
    expect(writes()).toEqual([1])
    expect(await polling(reads.t)).toBe('succeeded')
    expect(writes()).toEqual([1, 1])
  }),
)

it("charges a run for its tasks' servers", () =>
  withZones({}, async ({ cluster, list, run, unmask }) => {
    const { tasks } = tablesOf(cluster.machines[0])
    list({ s: [1] })
    async function overhead(): Promise<number> {
      const { id } = await run({ steps: { s: reads.s } })
      return tasks.usage.bytes.heldBy(id) - tasks.get(`${id}/s`).result.length
    }
    const masked = await overhead()
    await unmask()
    expect(masked).toBeGreaterThan(await overhead())
  }))

it('holds fewer keys if each names many servers', () =>
  withZones({}, async ({ cluster, add, list, outcome }) => {
    const { onceKeys } = limits
    onTestFinished(() => void Object.assign(limits, { onceKeys }))
    Object.assign(limits, { onceKeys: { min: 40, max: 40 } })
    const names = Array.from({ length: 20 }, (_, n) => `server-with-a-long-name-${n}`)
    for (const [n, name] of names.entries())
      await add(name, { url: `http://api.test/zones/${n}e105f4ecef8ad9ca31a8372` })
    list({ t: [1] })
    const steps = Object.fromEntries(names.map((name, n) => [`r${n}`, { tool: `${name}__get` }]))
    const key = `[item, ${names.map((_, n) => `steps.r${n}.output.body[0].zone`).join(', ')}]`
    const write = { ...post('item'), forEach: [...Array(36).keys()], once: key, concurrencyMax: 1 }
    expect(await outcome({ steps: { ...steps, write } })).toMatch(/limit of 40 deduplication keys/)
    expect(tablesOf(cluster.machines[0]).onceKeys.usage.bytes.used).toBeLessThan(40 * 1024)
  }))
