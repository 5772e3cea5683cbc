/**
 * A cluster whose members change while its nodes write blobs, on a virtual clock. The blob stores and the guard of
 * membership changes are the real ones. The log, the network and the disks are models. Writers stack layers and merge
 * them, as volumes do.
 */
import { setImmediate as settlePromises } from 'node:timers/promises'
import { BlobCopies } from '../../src/blobs/copies.ts'
import { BlobStore } from '../../src/blobs/store.ts'
import { changeConfiguration, leaveJoint, makeConfiguration } from '../../src/cluster/raft/configuration.ts'
import { OperatingError } from '../../src/model/operating-error.ts'
import { silentLog } from '../../src/std/log/log.ts'
import { Random } from '../../src/std/random.ts'
import { memoryBlobFiles } from '../doubles/memory-blob-files.ts'

export class SimulatedMembers {
  now = 0
  nodes = new Map()
  configuration = makeConfiguration('cluster', ['n1'])
  /** The committed references. */
  referenced = new Map()
  /** The names of all requests. */
  methods = new Set()
  writes = 0
  random
  /** Called after each committed entry. */
  onCommit = () => {}
  #log = [{ configuration: this.configuration }]
  #timers = []

  constructor(seed = 1) {
    this.random = new Random(seed)
    this.#boot('n1')
  }

  after = (ms, fire) => {
    const timer = { at: this.now + ms, fire, cancel: () => (timer.fire = null) }
    this.#timers.splice(this.#timers.findLastIndex(({ at }) => at > timer.at) + 1, 0, timer)
    return timer
  }

  sleep = (ms) => new Promise((resolve) => this.after(ms, resolve))

  /** Runs the cluster until the promise settles. */
  async run(promise) {
    const progress = { isDone: false }
    void promise.catch(() => {}).finally(() => (progress.isDone = true))
    for (await settlePromises(); !progress.isDone;) {
      const timer = this.#timers.pop()
      if (timer.fire === null) continue
      this.now = timer.at
      timer.fire()
      await settlePromises()
    }
    return promise
  }

  addLearner(id) {
    this.#change({ kind: 'add-learner', node: id, promote: false })
    return this.#boot(id)
  }

  change(via, kind, node, { force = false } = {}) {
    return this.nodes.get(via).copies.change({ kind, node }, { timeoutMs: 5000, force }, async () => {
      await this.sleep(this.#delay())
      this.#change({ kind, node })
    })
  }

  /** Commits a new blob after `commitMs`. It replaces the given ones. */
  async write(via, { commitMs = this.#delay(), replaces = [] } = {}) {
    const node = this.nodes.get(via)
    const blob = await node.store.write('volume/', `layer ${++this.writes}`)
    await node.store.replicate(blob)
    await this.sleep(commitMs)
    // Raft takes no proposal from a removed node (`acceptsSender` in raft/receive.ts).
    if (![...this.configuration.voters, ...this.configuration.learners].includes(via))
      throw new OperatingError('removed', `${via} was removed`)
    this.#append({ blob, replaces })
    return blob.key
  }

  holdersOf = (key) => this.configuration.voters.filter((id) => this.nodes.get(id).disk.has(key))

  #delay = () => 1 + this.random.below(this.random.below(10) === 0 ? 300 : 10)

  #change(change) {
    const changed = changeConfiguration(this.configuration, change)
    if (changed === undefined) throw new OperatingError('change-refused', 'impossible')
    this.#append({ configuration: leaveJoint(changed) })
  }

  #append(entry) {
    this.#log.push(entry)
    apply(this, entry)
    this.onCommit()
    for (const node of this.nodes.values()) this.after(this.#delay(), () => this.#catchUp(node))
  }

  #catchUp(node) {
    while (!node.isDown && node.applied < this.#log.length) node.changed(apply(node, this.#log[node.applied++]))
  }

  #boot(id) {
    const node = { id, disk: new Map(), referenced: new Map(), applied: 0, isDown: false, isFull: false, diskMs: 0 }
    const handlers = (node.handlers = new Map())
    const files = memoryBlobFiles(node.disk)
    const barrier = () => this.sleep(this.#delay()).then(() => this.#catchUp(node))
    const common = {
      node: id,
      clock: { now: () => this.now, monotonic: () => this.now, after: this.after },
      rpc: {
        handle: ({ name }, handler) => handlers.set(name, handler),
        request: async (to, { name }, input) => {
          const peer = this.nodes.get(to)
          this.methods.add(name)
          await this.sleep(this.#delay())
          if (peer.isDown || node.isDown) throw new OperatingError('server-unavailable', 'no link')
          const reply = await peer.handlers.get(name)(input, { from: id })
          return this.sleep(this.#delay()).then(() => reply)
        },
      },
    }
    node.store = new BlobStore({
      ...common,
      files: {
        ...files,
        add: async (...blob) => {
          if (node.isFull) throw new OperatingError('storage-failed', 'the disk is full')
          return this.sleep(node.diskMs).then(() => files.add(...blob))
        },
      },
      members: () => node.configuration,
      nodes: () => [...node.configuration.voters, ...node.configuration.learners],
      barrier,
      random: this.random,
      log: silentLog,
    })
    node.copies = new BlobCopies({
      ...common,
      store: node.store,
      newestMembers: () => barrier().then(() => node.configuration),
      isReachable: (other) => !this.nodes.get(other).isDown,
    })
    const source = { referenced: node.referenced, ownsGroup: () => true, mayBeCommitted: () => true, graceMs: 5000 }
    node.changed = node.store.register(source)
    this.nodes.set(id, node)
    this.#catchUp(node)
    return node
  }
}

/** Returns the keys that changed. */
function apply(state, { configuration, blob, replaces }) {
  if (configuration) state.configuration = configuration
  if (!blob) return []
  state.referenced.set(blob.key, blob.bytes)
  for (const key of replaces) state.referenced.delete(key)
  return [blob.key, ...replaces]
}
