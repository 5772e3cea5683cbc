import { describe, expect, it } from 'vitest'
import { Bootstrap } from '../../../src/cluster/consensus/bootstrap.ts'
import type {
  InitialLog,
  BootstrapEffects,
  BootstrapEvent,
  BootstrapOptions,
} from '../../../src/cluster/consensus/bootstrap.ts'
import { decodeConfiguration } from '../../../src/cluster/raft/configuration.ts'
import { assert } from '../../../src/std/assert.ts'
import { Random } from '../../../src/std/random.ts'
import type { BootstrapPromise } from '../../../src/cluster/storage/log-store.ts'
import { compareIds } from '../../../src/model/ids.ts'
import type { ClusterId, NodeId } from '../../../src/model/ids.ts'
import type { BootstrapMessage } from '../../../src/cluster/consensus/bootstrap-messages.ts'

const [n1, n2, n3, n4] = ['n1', 'n2', 'n3', 'n4'] as [NodeId, NodeId, NodeId, NodeId]
const cluster = (name: string): ClusterId => name as ClusterId

function makeCore(options: Partial<BootstrapOptions> & { self: NodeId }): Bootstrap {
  const newClusterId = cluster(`of-${options.self}`)
  const unbound = { promise: null, joined: null, formed: null, isLogLost: false }
  return new Bootstrap({ bootstrapExpect: 3, ...unbound, newClusterId, ...options })
}

function opened(peer: NodeId, known: { clusterId?: ClusterId; promised?: ClusterId } = {}): BootstrapEvent {
  return { kind: 'peer-opened', peer, clusterId: known.clusterId ?? null, promised: known.promised ?? null }
}

function messageFrom(from: NodeId, message: BootstrapMessage): BootstrapEvent {
  return { kind: 'message', from, message }
}

function after(core: Bootstrap, ...events: BootstrapEvent[]): BootstrapEffects {
  core.take()
  for (const event of events) core.step(event)
  return core.take()
}

const ofN1: BootstrapPromise = { clusterId: cluster('of-n1'), voters: [n1, n2, n3] }
const proposal: BootstrapMessage = { kind: 'form-propose', ...ofN1 }

describe('Bootstrap with founders', () => {
  const pod = (self: NodeId): Bootstrap => makeCore({ self, bootstrapExpect: null, awaitsAdmission: true })
  const founders = (...ids: NodeId[]): BootstrapEvent => ({ kind: 'founders', founders: ids })

  it('waits for exactly these nodes, however many others have no data', () => {
    const core = pod(n1)
    expect(after(core, opened(n2), opened(n4), founders(n1, n2, n3)).persistPromise).toBeNull()
    expect(core.waitingFor()).toContain('only once n3 connect')
    expect(after(core, opened(n3)).persistPromise).toEqual(ofN1)
  })

  it('proposes nothing while they are unknown, or after a cluster has refused it', () => {
    const unknown: BootstrapEvent = { kind: 'founders', founders: null }
    expect(after(pod(n1), founders(n1, n2), unknown, opened(n2)).persistPromise).toBeNull()
    const denied: BootstrapEvent = { kind: 'denied', peer: n2, clusterId: cluster('old') }
    expect(after(pod(n1), denied, founders(n1)).persistPromise).toBeNull()
  })

  it('promises a proposal from before the founders changed', () => {
    expect(after(pod(n2), founders(n1, n2, n3, n4), opened(n1), messageFrom(n1, proposal)).persistPromise).toEqual(ofN1)
  })
})

describe('Bootstrap', () => {
  it('waits for all initial voters, and lists those that are connected', () => {
    const core = makeCore({ self: n1 })
    expect(core.waitingFor()).toBe('1 of 3 nodes are connected: n1; waiting for 2 more')
    expect(after(core, opened(n3))).toMatchObject({ persistPromise: null, send: [] })
    expect(core.waitingFor()).toBe('2 of 3 nodes are connected: n1, n3; waiting for 1 more')
    expect(after(core, { kind: 'peer-closed', peer: n3 }, opened(n2)).persistPromise).toBeNull()
  })

  it('bootstraps no cluster after an existing one refuses it, and joins that one once admitted', () => {
    const denied: BootstrapEvent = { kind: 'denied', peer: n4, clusterId: cluster('old') }
    const core = makeCore({ self: n1 })
    expect(after(core, denied, opened(n2), opened(n3)).persistPromise).toBeNull()
    expect(core.waitingFor()).toMatch(
      /^cluster old \(member: n4\) .* run "quorate raft add-learner n1 --promote" on a member/,
    )
    expect(after(core, opened(n4, { clusterId: cluster('old') })).persistJoined).toBe('old')
    const again = makeCore({ self: n1 })
    expect(after(again, denied, opened(n2), opened(n3), opened(n4)).persistPromise?.voters).toEqual([n1, n2, n3])
    const asked = after(makeCore({ self: n2 }), denied, opened(n1), messageFrom(n1, proposal))
    expect(asked.persistPromise).toBeNull()
    expect(asked.send).toEqual([
      { to: n1, message: { kind: 'form-refused', why: 'n2 was refused by n4, a member of an existing cluster' } },
    ])
  })

  it('neither proposes nor promises after losing its log', () => {
    const lost = makeCore({ self: n1, isLogLost: true })
    const { persistPromise, send } = after(lost, opened(n2), opened(n3))
    expect([persistPromise, send]).toEqual([null, []])
    const asked = after(makeCore({ self: n2, isLogLost: true }), opened(n1), messageFrom(n1, proposal))
    expect(asked.persistPromise).toBeNull()
    expect(asked.send).toEqual([
      {
        to: n1,
        message: { kind: 'form-refused', why: 'the log of n2 is lost, and it may have formed another cluster' },
      },
    ])
    const alone = makeCore({ self: n1, isLogLost: true, promise: { clusterId: cluster('c'), voters: [n1] } })
    expect(after(alone, { kind: 'tick' }).form).toBeNull()
    expect(alone.waitingFor()).toMatch(/^the log of n1 is lost, and no other node is known to have it/)
  })

  it('does not re-propose after losing its log, because a wiped node would accept it as new', () => {
    const lost = makeCore({ self: n1, isLogLost: true, promise: ofN1 })
    expect(after(lost, opened(n2), { kind: 'tick' }).send).toEqual([])
    const whole = makeCore({ self: n1, promise: ofN1 })
    expect(after(whole, opened(n2)).send).toEqual([{ to: n2, message: proposal }])
  })

  it('completes a promised bootstrap after losing its log, if a peer has completed it', () => {
    for (const event of [
      opened(n2, { clusterId: ofN1.clusterId }),
      messageFrom(n2, { kind: 'formed', clusterId: ofN1.clusterId }),
    ]) {
      const lost = makeCore({ self: n1, isLogLost: true, promise: ofN1 })
      lost.step(opened(n2))
      expect(after(lost, event).form?.entry.index).toBe(1)
    }
  })

  it('proposes only on the lowest id, and only once its own promise is durable', () => {
    const core = makeCore({ self: n1 })
    expect(after(core, opened(n3), opened(n2))).toMatchObject({ persistPromise: ofN1, send: [], form: null })
    expect(core.promised).toBeNull()
    expect(after(core, { kind: 'promise-durable' }).send).toEqual([
      { to: n3, message: proposal },
      { to: n2, message: proposal },
    ])
    expect(core.promised).toBe('of-n1')
    const other = makeCore({ self: n2 })
    expect(after(other, opened(n1), opened(n3)).persistPromise).toBeNull()
    expect(other.waitingFor()).toBe('3 of 3 nodes are connected: n1, n2, n3; waiting for n1 to propose the cluster')
  })

  it('answers a proposal only once the promise is durable', () => {
    const core = makeCore({ self: n2 })
    expect(after(core, opened(n1), messageFrom(n1, proposal))).toMatchObject({ persistPromise: ofN1, send: [] })
    expect(after(core, messageFrom(n1, proposal), { kind: 'tick' }).send).toEqual([])
    expect(after(core, { kind: 'promise-durable' }).send).toEqual([
      { to: n1, message: { kind: 'form-promised', clusterId: 'of-n1' } },
    ])
  })

  it('writes entry 1 when all have promised, and announces it once durable', () => {
    const core = makeCore({ self: n1, promise: ofN1 })
    const promised: BootstrapMessage = { kind: 'form-promised', clusterId: ofN1.clusterId }
    expect(after(core, opened(n2), opened(n3), messageFrom(n2, promised), messageFrom(n2, promised)).form).toBeNull()
    expect(core.waitingFor()).toBe('cluster of-n1 of n1, n2, n3 is agreed; waiting for the promise of n3')
    const { form, send } = after(core, messageFrom(n3, promised))
    expect(send).toEqual([])
    expect(core.waitingFor()).toBe('cluster of-n1 of n1, n2, n3 is agreed; persisting it')
    expect(form).toMatchObject({
      hardState: { term: 1, vote: null, commit: 1, isRecovering: false },
      entry: { index: 1, term: 1, id: '' },
    })
    expect(form && decodeConfiguration(form.entry.data)).toMatchObject({ clusterId: 'of-n1', voters: [n1, n2, n3] })
    expect(after(core, { kind: 'formed-durable' }).send.map(({ to, message }) => [to, message.kind])).toEqual([
      ['n2', 'formed'],
      ['n3', 'formed'],
    ])
    expect(core.waitingFor()).toBeNull()
  })

  it('waits for no peer when it bootstraps alone', () => {
    const core = makeCore({ self: n1, bootstrapExpect: 1 })
    expect(core.take().persistPromise?.voters).toEqual([n1])
    expect(core.waitingFor()).toBe('cluster of-n1 of n1 is agreed; persisting it')
    expect(after(core, { kind: 'promise-durable' }).form).not.toBeNull()
    expect(core.waitingFor()).toBe('cluster of-n1 of n1 is agreed; persisting it')
    after(core, { kind: 'formed-durable' })
    expect(core.waitingFor()).toBeNull()
  })

  it('joins only the first cluster that admits it, with or without bootstrapExpect', () => {
    for (const bootstrapExpect of [null, 3]) {
      const core = makeCore({ self: n4, bootstrapExpect })
      const { persistJoined } = after(core, opened(n1, { clusterId: cluster('first') }))
      expect(persistJoined).toBe('first')
      expect(core.joined).toBe('first')
      expect(core.waitingFor()).toBe('cluster first has admitted this node; waiting for its leader to send the log')
      expect(after(core, opened(n2, { clusterId: cluster('second') }), { kind: 'tick' })).toMatchObject({
        persistJoined: null,
        send: [],
      })
      after(core, { kind: 'joined-durable' })
      const { send, persistPromise } = after(core, opened(n3), messageFrom(n3, { kind: 'form-propose', ...ofN1 }))
      expect([persistPromise, send.map(({ message }) => message.kind)]).toEqual([null, ['form-refused']])
      expect(core.promised).toBeNull()
    }
  })

  it('remembers the joined cluster after a restart, and refuses to bootstrap another', () => {
    const core = makeCore({ self: n2, joined: cluster('first') })
    expect(core.waitingFor()).toContain('cluster first has admitted this node')
    const { send } = after(core, opened(n1), messageFrom(n1, { kind: 'form-propose', ...ofN1 }))
    expect(send).toMatchObject([{ to: n1, message: { kind: 'form-refused' } }])
    expect(core.promised).toBeNull()
  })

  it('tells a node without bootstrapExpect how to join', () => {
    const core = makeCore({ self: n4, bootstrapExpect: null })
    expect(core.waitingFor()).toContain('run "quorate raft add-learner n4"')
  })

  it('ignores a promise for another cluster', () => {
    const core = makeCore({ self: n1, promise: ofN1 })
    const other: BootstrapMessage = { kind: 'form-promised', clusterId: cluster('other') }
    expect(after(core, opened(n2), opened(n3), messageFrom(n2, other), messageFrom(n3, other)).form).toBeNull()
  })

  it('bootstraps immediately with a bootstrapExpect of 1', () => {
    const core = makeCore({ self: n1, bootstrapExpect: 1 })
    expect(core.take().persistPromise).toEqual({ clusterId: 'of-n1', voters: [n1] })
    const { form } = after(core, { kind: 'promise-durable' })
    expect(form && decodeConfiguration(form.entry.data)?.voters).toEqual([n1])
  })

  it('never bootstraps without bootstrapExpect, and refuses proposals', () => {
    const core = makeCore({ self: n1, bootstrapExpect: null })
    expect(after(core, opened(n2), opened(n3)).persistPromise).toBeNull()
    expect(core.waitingFor()).toMatch(/bootstrapExpect is not set/)
    const joiner = makeCore({ self: n2, bootstrapExpect: null })
    const { persistPromise, send } = after(joiner, opened(n1), messageFrom(n1, proposal))
    expect(persistPromise).toBeNull()
    expect(send).toMatchObject([{ to: 'n1', message: { kind: 'form-refused' } }])
  })

  it.each<[string, NodeId, BootstrapPromise, RegExp]>([
    [
      'with a different number of voters',
      n1,
      { clusterId: cluster('x'), voters: [n1, n2] },
      /cluster of 2, but n2 has .* 3/,
    ],
    ['that omits this node', n1, { clusterId: cluster('x'), voters: [n1, n3, n4] }, /not a valid voter list/],
    [
      'from a node that does not have the lowest id',
      n3,
      { clusterId: cluster('x'), voters: [n1, n2, n3] },
      /not a valid voter list/,
    ],
    ['that is not sorted', n1, { clusterId: cluster('x'), voters: [n1, n3, n2] }, /not a valid voter list/],
    ['with a duplicate id', n1, { clusterId: cluster('x'), voters: [n1, n2, n2] }, /not a valid voter list/],
  ])('refuses a proposal %s', (_what, from, promise, why) => {
    const core = makeCore({ self: n2 })
    const { persistPromise, send } = after(core, opened(from), messageFrom(from, { kind: 'form-propose', ...promise }))
    expect(persistPromise).toBeNull()
    expect(send).toEqual([{ to: from, message: { kind: 'form-refused', why: expect.stringMatching(why) as string } }])
  })

  it('refuses a second, different promise and keeps the first', () => {
    const core = makeCore({ self: n3, promise: ofN1 })
    const second: BootstrapMessage = { kind: 'form-propose', clusterId: cluster('of-n2'), voters: [n2, n3, n4] }
    const effects = after(core, opened(n2), messageFrom(n2, second))
    expect(effects.persistPromise).toBeNull()
    expect(effects.send.at(-1)?.message).toEqual({
      kind: 'form-refused',
      why: 'n3 is bound to cluster of-n1 and cannot form of-n2; if that cluster never formed, stop its nodes, empty their data directories and start them together',
    })
    const same: BootstrapMessage = { kind: 'form-propose', clusterId: ofN1.clusterId, voters: [n1, n3, n4] }
    expect(after(core, opened(n1), messageFrom(n1, same)).send.at(-1)?.message.kind).toBe('form-refused')
  })

  it('shows why it was refused while it waits', () => {
    const core = makeCore({ self: n1, promise: ofN1 })
    const effects = after(core, opened(n2), messageFrom(n2, { kind: 'form-refused', why: 'n2 is bound elsewhere' }))
    expect(effects.notices).toEqual([{ event: 'forming-refused', fields: { peer: n2, why: 'n2 is bound elsewhere' } }])
    expect(core.waitingFor()).toMatch(/promise of n2, n3 \(not connected: n3\); n2 is bound elsewhere$/)
  })

  it('tells a surplus node that it came too late', () => {
    const core = makeCore({ self: n1 })
    after(core, opened(n2), opened(n3), opened(n4))
    const { send } = after(core, { kind: 'promise-durable' })
    expect(send.map(({ to, message }) => [to, message.kind])).toEqual([
      ['n2', 'form-propose'],
      ['n3', 'form-propose'],
      ['n4', 'form-refused'],
    ])
  })

  it('re-proposes the stored promise after a restart, regardless of other peers', () => {
    const core = makeCore({ self: n1, promise: ofN1, newClusterId: cluster('fresh') })
    expect(after(core, opened(n4), opened(n2)).send).toMatchObject([
      { to: 'n4', message: { kind: 'form-refused' } },
      { to: 'n2', message: proposal },
    ])
  })

  it('completes when a handshake shows that the promised cluster exists', () => {
    const core = makeCore({ self: n3, promise: ofN1 })
    expect(after(core, opened(n2, { clusterId: ofN1.clusterId })).form?.entry.index).toBe(1)
    const outsider = makeCore({ self: n3, promise: ofN1 })
    expect(after(outsider, opened(n2, { clusterId: cluster('other') })).form).toBeNull()
  })

  it('ignores the announcement of a cluster that it never promised', () => {
    const core = makeCore({ self: n3 })
    expect(after(core, opened(n1), messageFrom(n1, { kind: 'formed', clusterId: ofN1.clusterId })).form).toBeNull()
  })

  it('ignores the announcement of a different cluster', () => {
    const core = makeCore({ self: n3, promise: ofN1 })
    const effects = after(core, opened(n1), messageFrom(n1, { kind: 'formed', clusterId: cluster('other') }))
    expect(effects.form).toBeNull()
  })

  it('asks a reconnected peer again, because it may have lost its disk', () => {
    const core = makeCore({ self: n1, promise: ofN1 })
    const promised: BootstrapMessage = { kind: 'form-promised', clusterId: ofN1.clusterId }
    after(core, opened(n2), messageFrom(n2, promised), { kind: 'peer-closed', peer: n2 })
    expect(after(core, opened(n3), messageFrom(n3, promised)).form).toBeNull()
    expect(after(core, opened(n2)).send).toEqual([{ to: n2, message: proposal }])
  })

  it('tells a late initial voter that the cluster exists', () => {
    const core = makeCore({ self: n2, promise: ofN1, formed: ofN1.clusterId })
    const formed: BootstrapMessage = { kind: 'formed', clusterId: ofN1.clusterId }
    expect(after(core, opened(n3, { promised: ofN1.clusterId })).send).toEqual([{ to: n3, message: formed }])
    const asked = after(core, messageFrom(n3, { kind: 'form-promised', clusterId: ofN1.clusterId }))
    expect(asked.send).toEqual([{ to: n3, message: formed }])
    expect(after(core, { kind: 'tick' }).send).toEqual([])
  })

  it('does not count peers that are bound to another cluster', () => {
    const core = makeCore({ self: n1 })
    const bound = opened(n2, { promised: cluster('other') })
    expect(after(core, bound, opened(n3)).persistPromise).toBeNull()
    expect(core.waitingFor()).toBe('2 of 3 nodes are connected: n1, n3; waiting for 1 more')
  })

  it('creates at most one cluster under crashes, partitions and losses, and succeeds once they stop', () => {
    for (let seed = 1; seed <= 400; seed += 1) {
      const world = new World(seed, [n1, n2, n3])
      for (let at = 0; at < 120; at += 1) world.disturb()
      world.heal()
      const formed = world.formed()
      expect([formed.length, new Set(formed).size], `seed ${seed}`).toEqual([3, 1])
    }
  })

  it('creates at most one cluster with more nodes than expected', () => {
    for (let seed = 1; seed <= 200; seed += 1) {
      const world = new World(seed, [n1, n2, n3, n4])
      for (let at = 0; at < 150; at += 1) world.disturb()
      world.heal()
      expect(new Set(world.formed()).size, `seed ${seed}`).toBeLessThanOrEqual(1)
    }
  })
})

/** Nodes with durable disks and crashing cores, links that break, and messages that are delayed or lost. */
class World {
  readonly #random: Random
  readonly #ids: readonly NodeId[]
  readonly #disks = new Map<NodeId, { promise: BootstrapPromise | null; log: InitialLog | null }>()
  readonly #cores = new Map<NodeId, { core: Bootstrap; writes: (() => void)[] }>()
  readonly #links = new Set<string>()
  #started = 0
  #flying: { from: NodeId; to: NodeId; message: BootstrapMessage }[] = []

  constructor(seed: number, ids: readonly NodeId[]) {
    this.#random = new Random(seed)
    this.#ids = ids
    for (const id of ids) this.#disks.set(id, { promise: null, log: null })
  }

  disturb(): void {
    const [a, b] = [this.#any(this.#ids), this.#any(this.#ids)]
    const dice = this.#random.below(100)
    if (dice < 8) this.#crash(a)
    else if (dice < 24) this.#start(a)
    else if (dice < 30) this.#cut(a, b)
    else if (dice < 50) this.#connect(a, b)
    else if (dice < 65) this.#write(a)
    else if (dice < 70) this.#step(a, { kind: 'tick' })
    else if (dice < 72) this.#flying.shift()
    else this.#deliver()
  }

  heal(): void {
    for (let round = 0; round < 20; round += 1) {
      for (const id of this.#ids) this.#start(id)
      for (const a of this.#ids) for (const b of this.#ids) this.#connect(a, b)
      while (this.#flying.length > 0) this.#deliver()
      for (const id of this.#ids) while (this.#write(id));
      for (const id of this.#ids) this.#step(id, { kind: 'tick' })
    }
  }

  formed(): (string | undefined)[] {
    return this.#ids.flatMap((id) => {
      const log = this.#disks.get(id)?.log
      return log ? [decodeConfiguration(log.entry.data)?.clusterId] : []
    })
  }

  #any(ids: readonly NodeId[]): NodeId {
    return ids[this.#random.below(ids.length)] ?? n1
  }

  #start(id: NodeId): void {
    const disk = this.#disks.get(id)
    if (disk === undefined || this.#cores.has(id)) return
    const formed = disk.log && (decodeConfiguration(disk.log.entry.data)?.clusterId ?? null)
    this.#started += 1
    const newClusterId = cluster(`${id}-${this.#started}`)
    const core = new Bootstrap({
      self: id,
      bootstrapExpect: 3,
      promise: disk.promise,
      joined: null,
      formed,
      isLogLost: false,
      newClusterId,
    })
    this.#cores.set(id, { core, writes: [] })
    this.#perform(id)
  }

  #crash(id: NodeId): void {
    for (const other of this.#ids) this.#cut(id, other)
    this.#cores.delete(id)
  }

  #connect(a: NodeId, b: NodeId): void {
    if (a === b || !this.#cores.has(a) || !this.#cores.has(b) || this.#links.has(linkOf(a, b))) return
    this.#links.add(linkOf(a, b))
    const [helloA, helloB] = [this.#hello(a), this.#hello(b)]
    this.#step(a, helloB)
    this.#step(b, helloA)
  }

  #hello(id: NodeId): BootstrapEvent {
    const log = this.#disks.get(id)?.log
    const clusterId = log ? decodeConfiguration(log.entry.data)?.clusterId : undefined
    const promised = this.#cores.get(id)?.core.promised ?? undefined
    return opened(id, { ...(clusterId && { clusterId }), ...(promised && { promised }) })
  }

  #cut(a: NodeId, b: NodeId): void {
    if (!this.#links.delete(linkOf(a, b))) return
    this.#flying = this.#flying.filter(({ from, to }) => linkOf(from, to) !== linkOf(a, b))
    this.#step(a, { kind: 'peer-closed', peer: b })
    this.#step(b, { kind: 'peer-closed', peer: a })
  }

  #deliver(): void {
    const flying = this.#flying.shift()
    if (flying !== undefined) this.#step(flying.to, messageFrom(flying.from, flying.message))
  }

  /** Completes the node's oldest write. An earlier crash loses it. */
  #write(id: NodeId): boolean {
    const write = this.#cores.get(id)?.writes.shift()
    write?.()
    return write !== undefined
  }

  #step(id: NodeId, event: BootstrapEvent): void {
    this.#cores.get(id)?.core.step(event)
    this.#perform(id)
  }

  #perform(id: NodeId): void {
    const node = this.#cores.get(id)
    const disk = this.#disks.get(id)
    if (node === undefined || disk === undefined) return
    const { persistPromise, form, send } = node.core.take()
    for (const { to, message } of send)
      if (this.#links.has(linkOf(id, to))) this.#flying.push({ from: id, to, message })
    if (persistPromise !== null) {
      node.writes.push(() => {
        assert(disk.promise === null, `${id} promises twice`)
        disk.promise = persistPromise
        this.#step(id, { kind: 'promise-durable' })
      })
    }
    if (form !== null) {
      node.writes.push(() => {
        assert(disk.log === null, `${id} forms twice`)
        disk.log = form
        this.#checkAgreement(form)
        this.#step(id, { kind: 'formed-durable' })
      })
    }
  }

  /** All bootstrapped nodes have the same entry 1, and each voter in it promised exactly that. */
  #checkAgreement(form: InitialLog): void {
    const text = JSON.stringify(form)
    const configuration = decodeConfiguration(form.entry.data)
    for (const voter of configuration?.voters ?? []) {
      const { promise, log } = this.#disks.get(voter) ?? { promise: null, log: null }
      assert(promise?.clusterId === configuration?.clusterId, `${voter} never promised what was formed`)
      assert(log === null || JSON.stringify(log) === text, `${voter} formed otherwise`)
    }
  }
}

function linkOf(a: NodeId, b: NodeId): string {
  return compareIds(a, b) < 0 ? `${a} ${b}` : `${b} ${a}`
}
