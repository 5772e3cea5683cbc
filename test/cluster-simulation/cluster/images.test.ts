/**
 * Images of disks are taken at random moments, and any of them starts later: on one node or on several, in place of the
 * original or beside it. A client writes through every machine meanwhile. `TEST_SEED=N` replays a seed.
 *
 * Every third seed is mild: it restores one node at a time, beside a running majority. It must lose no write, and must heal
 * without a command. The other seeds may lose writes, but never in silence.
 */
import { expect, it } from 'vitest'
import { seedsOf } from '../../seeds.ts'
import { adminKey, changeLeader, runningMachines, simulate } from '../world/cluster.ts'
import { committedOn, cutPower, keysOn, verdictOf, verdictWhen } from './images.ts'
import { allVote, imageOf, staysStopped, strangerAs, withoutRelays } from './retired-machines.ts'

/** The errors with which a copy can make a node stop. */
const refusals = ['history-diverged', 'duplicate-node', 'stale-generation', 'removed']

class Site {
  readonly cluster
  /** The members' first machines, and then the clones. */
  readonly all
  /** The machines that are on. Their nodes are started again after a failure, as systemd does. */
  readonly powered
  readonly images: { id: string; writeTo: (machine) => void }[] = []
  readonly acknowledged: string[] = []
  /** For each machine that has stopped with another history, what it had committed when it said so. */
  readonly diverged = new Map()
  /** Those of them that the running nodes must name. A later copy may have forgotten them. */
  readonly remembered = new Set()
  readonly #refusedAt = new Map()
  isWriting = true
  isOpen = true

  constructor(cluster) {
    this.cluster = cluster
    this.all = [...cluster.machines]
    this.powered = new Set(this.all)
    const onEnding = cluster.onEnding.bind(cluster)
    cluster.onEnding = (machine, why) => {
      if (why.code === 'duplicate-node') this.#refusedAt.set(machine, cluster.time.elapsed)
      if (!refusals.includes(why.code)) onEnding(machine, why)
    }
    const record = cluster.record.bind(cluster)
    cluster.record = (line) => {
      const machine = cluster.machine(line.node)
      const isOwn = line.event === 'history-diverged' && line.fields.node === machine.config.node.id
      if (isOwn) this.diverged.set(machine, committedOn(machine))
      if (isOwn) this.remembered.add(machine)
      record(line)
    }
  }

  get running() {
    return runningMachines({ machines: this.all } as never)
  }

  wasJustRefused(machine): boolean {
    return this.cluster.time.elapsed - (this.#refusedAt.get(machine) ?? -Infinity) < 15_000
  }

  async supervise(): Promise<void> {
    for (; this.isOpen; await this.cluster.time.sleep(2000)) for (const machine of this.powered) void machine.start()
  }

  async write(): Promise<void> {
    const { cluster } = this
    for (let count = 1; this.isWriting && count < 900; count += 1, await cluster.time.sleep(250)) {
      const machine = cluster.next(this.running)
      const { status } = await cluster.send(adminKey, `PUT /kv/k${count}`, 1, { machine, timeoutMs: 1000 })
      if (status === 200) this.acknowledged.push(`k${count}`)
    }
  }

  some(machines, count = this.cluster.random.between(1, machines.length)) {
    const ranked = machines.map((machine) => ({ machine, rank: this.cluster.random.below(1000) }))
    return ranked
      .sort((a, b) => a.rank - b.rank)
      .slice(0, count)
      .map(({ machine }) => machine)
  }

  pause(): Promise<void> {
    return this.cluster.time.sleep(this.cluster.random.pick([0, 200, 2000, 6000, 10_000]))
  }

  takeImages(machines): void {
    for (const machine of machines) this.images.push({ id: machine.config.node.id, writeTo: imageOf(machine) })
  }

  switchOff(machines): void {
    cutPower(machines)
    for (const machine of machines) {
      this.powered.delete(machine)
      // It has lost power before it could stop. Its next start decides anew.
      if (!staysStopped(machine)) this.diverged.delete(machine)
    }
  }

  switchOn(machines): void {
    for (const machine of machines) {
      this.powered.add(machine)
      void machine.start()
    }
  }

  /** A node that has stopped with another history is left alone, as its error asks. */
  restore(machine): void {
    if (this.diverged.has(machine)) return
    this.cluster.record({ node: machine.id, level: 'info', event: 'restored-from-image', fields: {} })
    this.cluster.random.pick(this.images.filter(({ id }) => id === machine.config.node.id)).writeTo(machine)
  }

  clone() {
    const { id, writeTo } = this.cluster.random.pick(this.images)
    const clone = strangerAs(this.cluster, id)
    writeTo(clone)
    this.all.push(clone)
    return clone
  }
}

const ordinaryEvents = {
  takeImages: (site) => site.takeImages(site.some(site.all).filter((machine) => !staysStopped(machine))),
  changeLeader: (site) => changeLeader(site.cluster),
  async reboot(site) {
    const machines = site.some(site.all, 1)
    site.switchOff(machines)
    await site.pause()
    site.switchOn(machines)
  },
}

async function restoreOne(site) {
  await allVote(site.cluster)
  await site.cluster.time.sleep(2000)
  const machines = site.some(site.all, 1)
  site.switchOff(machines)
  await site.pause()
  site.restore(machines[0])
  site.switchOn(machines)
  await verdictWhen(site.cluster, machines[0], ({ state }) => state === 'healthy')
}

const harshEvents = {
  /** The restored machines boot first. The others are off, cut off, frozen or undisturbed meanwhile. */
  restoreSeveral: async (site) => {
    const { random, network } = site.cluster
    const restored = site.some(site.all, random.pick([undefined, Math.floor(site.cluster.machines.length / 2) + 1]))
    const others = site.all.filter((machine) => !restored.includes(machine))
    const absences = {
      off: () => (site.switchOff(others), [() => site.switchOn(others)]),
      cut: () => [network.cut(...[restored, others].map((side) => side.map(({ id }) => id)))],
      frozen: () => others.map((machine) => machine.freeze()),
      none: () => [],
    }
    const returns = random.pick([absences.off, ...Object.values(absences)])()
    site.switchOff(restored)
    for (const machine of restored) site.restore(machine)
    site.switchOn(restored)
    for (let pauses = random.between(1, 3); pauses > 0; pauses -= 1) await site.pause()
    if (random.below(3) === 0) changeLeader(site.cluster)
    for (const end of returns) end()
  },
  async cloneBeside(site) {
    site.switchOn([site.clone()])
  },
  /** Clones start on one side of a partition. */
  async cloneApart(site) {
    const { random, network } = site.cluster
    const clones = Array.from({ length: random.between(1, 2) }, () => site.clone())
    const ids = clones.map(({ config }) => config.node.id)
    const joined = site.some(
      site.cluster.machines.filter(({ id }) => !ids.includes(id)),
      random.between(0, 2),
    )
    const side = [...clones, ...joined].map(({ id }) => id)
    const heal = network.cut(
      side,
      site.all.map(({ id }) => id).filter((id) => !side.includes(id)),
    )
    await site.pause()
    site.switchOn(clones)
    await site.cluster.time.sleep(random.between(5000, 25_000))
    heal()
  },
  async powerCut(site) {
    site.switchOff(site.all)
    for (const machine of site.some(site.all, site.all.length)) {
      site.switchOn([machine])
      await site.pause()
    }
  },
}

/** Whether the verdict tells the operator about copies, and so where to read on. */
const namesCopies = ({ problems }) => problems.some(({ advice }) => /different-histories|raft recover/.test(advice))

async function expectOneHistory(site, isMild: boolean): Promise<void> {
  const { cluster, running } = site
  const answers = (await Promise.all(running.map((machine) => keysOn(cluster, machine)))).filter(Boolean)
  for (const keys of answers) expect(keys, 'all nodes read from one history').toEqual(answers[0])

  for (const [machine, before] of site.diverged) {
    const { snapshot, entries } = committedOn(machine)
    const lastIndex = before.entries.at(-1)?.index ?? before.snapshot.index
    const isCompacted = ({ index }) => index < machine.log.firstIndex && index <= snapshot.index
    expect(
      entries.filter(({ index }) => index <= lastIndex),
      `${machine.id} keeps its entries`,
    ).toEqual(before.entries.filter((entry) => !isCompacted(entry)))
    expect(running).not.toContain(machine)
  }

  for (const machine of running) {
    const verdict = await verdictOf(cluster, machine)
    const text = `${machine.id}: ${JSON.stringify(verdict)}`
    const isServing = (await keysOn(cluster, machine)) !== null
    // A duplicate that only a peer listener refuses is started again and again, and fails with that error each time.
    if (!isMild && site.wasJustRefused(machine)) continue
    expect(isServing || (verdict.state === 'unavailable' && namesCopies(verdict)), text).toBe(true)
    const runs = (id) => running.some(({ config }) => config.node.id === id)
    for (const stopped of site.diverged.keys()) {
      const { id } = stopped.config.node
      if (runs(id)) continue
      expect(verdict.state, text).not.toBe('healthy')
      if (!isServing || !site.remembered.has(stopped)) continue
      expect(text).toContain(`${id} has stopped, because it has writes`)
    }
    expect(!isMild || verdict.state === 'healthy', text).toBe(true)
  }

  if (!isMild) return
  expect(answers).toHaveLength(cluster.machines.length)
  expect(site.acknowledged.filter((key) => !answers[0].includes(key))).toEqual([])
}

it.each(seedsOf(6))('nodes never hold different data in silence, seed %i', (seed) => {
  const isMild = seed % 3 === 0
  const config = { ...withoutRelays, ...(seed % 4 < 2 && { consensus: { snapshotEntries: 100 } }) }
  return simulate({ seed, nodes: seed % 5 === 0 ? 5 : 3, config }, async (cluster) => {
    const { random, time } = cluster
    const site = new Site(cluster)
    const loops = [site.supervise(), site.write()]
    await time.sleep(3000)
    site.takeImages(site.all)
    for (let rounds = random.between(1, 3); rounds > 0; rounds -= 1) {
      for (let events = random.between(1, 5); events > 0; events -= 1) {
        await site.pause()
        await random.pick(Object.values(ordinaryEvents))(site)
      }
      await site.pause()
      site.remembered.clear()
      await (isMild ? restoreOne : random.pick([harshEvents.restoreSeveral, ...Object.values(harshEvents)]))(site)
    }
    await time.sleep(30_000)
    site.isWriting = false
    await time.sleep(20_000)
    await expectOneHistory(site, isMild)
    site.isOpen = false
    await Promise.all(loops)
    cutPower(site.all)
  })
})
