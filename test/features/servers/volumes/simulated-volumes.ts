/**
 * One volume on three nodes, on a virtual clock. The driver, the checkpoints, the state module and the blob store are the real
 * ones. The log, the network, the disks, placement and the server are models. Placement grants no leases, so a replaced process
 * may go on running: only the volume's own fencing stops it. A seed fixes everything.
 */
import { setImmediate as settlePromises } from 'node:timers/promises'
import { BlobStore } from '../../../../src/blobs/store.ts'
import { spanBytes } from '../../../../src/features/servers/volumes/core/image.ts'
import { registerVolumeBlobs } from '../../../../src/features/servers/volumes/local-volumes.ts'
import { volumesState } from '../../../../src/features/servers/volumes/state.ts'
import { Volume } from '../../../../src/features/servers/volumes/volume.ts'
import { OperatingError } from '../../../../src/model/operating-error.ts'
import { silentLog } from '../../../../src/std/log/log.ts'
import { Random } from '../../../../src/std/random.ts'
import { LightSignal } from '../../../../src/std/signal.ts'
import { memoryBlobFiles } from '../../../doubles/memory-blob-files.ts'
import { memoryState } from '../../../doubles/memory-state.ts'

export class SimulatedVolumes {
  now = 0
  lossPercent = 0
  slowPerMille = 0
  committed = memoryState(volumesState)
  nodes = ['n1', 'n2', 'n3'].map((id) => ({
    id,
    disk: new Map(),
    working: emptyWorking(),
    isCut: false,
    process: null,
  }))
  /** For each acknowledged write, the list as the server held it afterwards. */
  acknowledged = []
  violations = []
  counts = { unknown: 0, fenced: 0, merges: 0, starts: 0, keptAtExit: 0 }
  random
  /** What a server saved at its exit. The next process must find it, unless another node claims the volume or the disk fails. */
  #saved = null
  #log = []
  #timers = []
  #lastEpoch = 0
  #lastWrite = 0
  /** The epoch of each claim, and the highest one. */
  #claims = new Map()
  #claimedEpoch = 0

  constructor(seed) {
    this.random = new Random(seed)
    for (const node of this.nodes) this.boot(node)
  }

  after(ms, fire) {
    const timer = { at: this.now + ms, fire, cancel: () => (timer.fire = null) }
    this.#timers.splice(this.#timers.findLastIndex(({ at }) => at > timer.at) + 1, 0, timer)
    return timer
  }

  async advance(ms) {
    const end = this.after(ms, () => undefined)
    for (let timer; timer !== end;) {
      timer = this.#timers.pop()
      if (timer.fire === null) continue
      this.now = timer.at
      timer.fire()
      await settlePromises()
    }
  }

  kill = (node) => void (node.process = null)

  /** The node loses its disk. */
  wipe(node) {
    node.disk.clear()
    this.#loseWorking(node, emptyWorking())
    this.boot(node)
  }

  /** Unless the working copy was synced, the machine comes back with a torn one. */
  cutPower(node) {
    this.kill(node)
    if (!node.working.isSynced)
      this.#loseWorking(node, { ...emptyWorking(), files: new Map([['list', { data: Buffer.alloc(0), stamp: '0' }]]) })
  }

  /** Every node stops at once, so the last checkpoint finds no majority. */
  stopAll() {
    for (const node of this.nodes) {
      const { process } = node
      node.isCut = true
      if (process) process.epoch = null
      this.stopServer(node, true)
      this.after(3000, () => (this.random.below(2) === 0 ? this.kill(node) : this.cutPower(node)))
      this.after(4000, () => ((node.isCut = false), this.boot(node)))
    }
  }

  #loseWorking(node, working) {
    node.working = working
    if (this.#saved?.node === node) this.#saved = null
  }

  /** Assigns the server to the node under a new epoch. */
  place(node) {
    const { process } = node
    if (process === null) return
    process.epoch = ++this.#lastEpoch
    this.restartServer(node)
  }

  restartServer(node) {
    this.stopServer(node, true)
    if (node.process?.epoch) void this.#startServer(node.process)
  }

  stopServer({ process }, savesAtExit) {
    const server = process?.server
    if (!server) return
    process.server = null
    server.attached.processEnded()
    if (savesAtExit) {
      const text = String(++this.#lastWrite)
      process.directory.put('at-exit', text)
      const isOwner = this.committed.tables.volumes.get('s').node === process.node.id && !server.isReplaced
      if (isOwner && server.calls.size === 0) this.#saved = { node: process.node, text }
    }
    for (const interrupt of server.calls) interrupt()
    process.after(this.#delay(), () => ((process.isRunning = false), void server.attached.detach()))
  }

  /** Appends a number to a list. The server truncates its file first, so the file is torn for a moment. */
  async write({ process }) {
    if (!process) return
    const run = () =>
      new Promise((resolve) => {
        const { server, directory } = process
        if (!server) return resolve({ kind: 'not-sent' })
        const interrupt = () => resolve({ kind: 'unknown' })
        const sent = server.attached.callSent('write')
        // The client of a slow call gives up, and the server goes on.
        const isSlow = this.random.below(1000) < this.slowPerMille
        if (isSlow) process.after(50, () => (sent.abandoned(), interrupt()))
        server.calls.add(interrupt)
        server.list.push(++this.#lastWrite)
        const list = [...server.list]
        server.writing += 1
        directory.put('list', '')
        directory.put(`dir-${this.random.below(5)}`, this.random.below(3) === 0 ? null : String(this.#lastWrite))
        process.after(isSlow ? 7000 : this.#delay(), () => {
          if (process.server !== server) return
          if (--server.writing === 0) directory.put('list', JSON.stringify(server.list))
          server.calls.delete(interrupt)
          // Like a server with a lock, it answers only once the file is whole.
          server.finished.push(
            () => (server.calls.delete(interrupt), sent.answered(), resolve({ kind: 'result', list })),
          )
          if (server.writing === 0) for (const answer of server.finished.splice(0)) answer()
          else server.calls.add(interrupt)
        })
      })
    const outcome = await process.volume.call({ run, tool: 'write', timeoutMs: 8000, cancelled: new LightSignal() })
    if (process.node.process !== process) return
    if (outcome.kind === 'result') this.acknowledged.push(outcome.list)
    if (outcome.kind === 'unknown') this.counts.unknown += 1
  }

  boot(node) {
    const replica = memoryState(volumesState)
    const process = { node, replica, applied: 0, waiting: new Map(), handlers: new Map(), epoch: null, server: null }
    node.process = process
    process.after = (ms, fire) => this.after(ms, () => node.process === process && fire())
    process.directory = memoryDirectory(
      node.working,
      () => new Promise((resolve) => process.after(this.random.below(3), resolve)),
    )
    const state = Object.assign(Object.create(replica.handle), {
      propose: (name, input) => this.#propose(process, name, input),
    })
    const ids = () => this.nodes.map(({ id }) => id)
    const ports = {
      node: node.id,
      clock: { now: () => this.now, monotonic: () => this.now, after: process.after },
      random: this.random,
      log: { ...silentLog, error: (event, { error }) => this.violations.push(`${event}: ${error.stack}`) },
    }
    const blobs = new BlobStore({
      ...ports,
      files: memoryBlobFiles(node.disk),
      rpc: {
        handle: ({ name }, handler) => process.handlers.set(name, handler),
        request: (id, { name }, input) =>
          this.#request(
            process,
            this.nodes.find((each) => each.id === id),
            name,
            input,
          ),
      },
      members: () => ({ voters: ids(), votersOutgoing: [], learners: [] }),
      nodes: ids,
      barrier: () => this.#propose(process, null, null),
    })
    const { directory } = process
    const placement = {
      epoch: () => process.epoch,
      restart: () => this.restartServer(node),
      awaitHandOver: async () => undefined,
    }
    const { working } = node
    const notes = {
      read: () => working.note,
      write: (note, isSynced) => node.process === process && Object.assign(working, { note, isSynced }),
    }
    process.volume = new Volume({ ...ports, ...placement, name: 's', directory, notes, state, blobs })
    // A node loads its stored state before it serves.
    this.#catchUp(process)
    const changed = registerVolumeBlobs(blobs, state)
    state.watch(({ keys }) => (changed(keys.blobs), process.volume.recordChanged()))
    const follow = () => process.after(200, () => (node.isCut || this.#catchUp(process), follow()))
    follow()
  }

  async #startServer(process) {
    const start = (process.lastStart = {})
    const required = this.acknowledged.length
    const attached = await process.volume.attach({ bytesMax: 2 ** 20 }).catch((error) => {
      if (!(error instanceof OperatingError)) this.violations.push(error.stack)
      if (error.code !== 'conflict')
        process.after(500, () => process.lastStart === start && this.restartServer(process.node))
    })
    if (!attached) return
    if (process.lastStart !== start) return attached.detach()
    if (process.isRunning) this.violations.push('two processes share a directory')
    const text = process.directory.get('list') ?? '[]'
    if (text === '') return this.violations.push('a torn file was restored')
    const list = JSON.parse(text)
    const lost = this.acknowledged.slice(0, required).find((seen) => seen.some((item, at) => list[at] !== item))
    if (lost) this.violations.push(`write ${lost.at(-1)} was lost`)
    if (this.#saved?.node === process.node) {
      if (Number(process.directory.get('at-exit') ?? 0) < Number(this.#saved.text))
        this.violations.push('what a server saved at exit was lost')
      this.counts.keptAtExit += 1
    }
    this.counts.starts += 1
    process.isRunning = true
    process.server = { attached, list, writing: 0, calls: new Set(), finished: [] }
  }

  #delay = () => 1 + this.random.below(this.random.below(10) === 0 ? 300 : 10)
  #isLost = () => this.random.below(100) < this.lossPercent

  #catchUp(process) {
    while (process.applied < this.#log.length) {
      const entry = this.#log[process.applied++]
      const result = entry.name && process.replica.apply(entry.name, entry.input, entry.time)
      process.waiting.get(entry)?.(result)
    }
  }

  #append(entry) {
    const { name, input } = entry
    const before = this.committed.tables.volumes.get('s')
    this.#log.push(Object.assign(entry, { time: this.now }))
    const result = name && this.committed.apply(name, input, entry.time)
    if (name === 'claim' && result !== 'fenced') {
      if (this.#saved?.node.id !== input.node) this.#saved = null
      for (const { id, process } of this.nodes)
        if (id !== input.node && process?.server) process.server.isReplaced = true
      this.#claims.set(result, input.epoch)
      this.#claimedEpoch = Math.max(this.#claimedEpoch, input.epoch)
    }
    if (name !== 'commit') return
    if (result === 'fenced') this.counts.fenced += 1
    if (this.committed.tables.volumes.get('s').sequence === before.sequence) return
    if (input.usage === null) this.counts.merges += 1
    if (this.#claims.get(input.writer) !== this.#claimedEpoch) this.violations.push('a replaced writer has committed')
  }

  #propose(process, name, input) {
    return new Promise((resolve, reject) => {
      const connected = this.nodes.filter((node) => node.process && !node.isCut)
      if (process.node.isCut || connected.length < 2)
        return process.after(100, () => reject(new OperatingError('no-leader', 'no leader')))
      const entry = { name, input: JSON.parse(JSON.stringify(input)) }
      const timeout = process.after(2000, () => reject(new OperatingError('outcome-unknown', 'timed out')))
      if (!this.#isLost()) process.waiting.set(entry, (result) => (timeout.cancel(), resolve(result)))
      // A proposal may be committed long after its proposer gave up or died.
      if (this.#isLost()) return undefined
      return this.after(this.#isLost() ? 4000 : this.#delay(), () => {
        this.#append(entry)
        process.after(this.#delay(), () => process.node.isCut || this.#catchUp(process))
      })
    })
  }

  #request(process, to, name, input) {
    return new Promise((resolve, reject) => {
      const target = to.process
      const fail = (code) => reject(new OperatingError(code, 'no answer'))
      if (target === null || to.isCut || process.node.isCut) return fail('server-unavailable')
      const timeout = process.after(3000, () => fail('outcome-unknown'))
      const reply = (settle) => (value) =>
        to.process === target &&
        !this.#isLost() &&
        process.after(this.#delay(), () => (timeout.cancel(), settle(value)))
      return target.after(this.#delay(), () =>
        target.handlers.get(name)(input, { from: process.node.id }).then(reply(resolve), reply(reject)),
      )
    })
  }
}

const emptyWorking = () => ({ files: new Map(), version: 0, note: null, isSynced: false })

/** Flat text files. Each access takes time, so that calls can interleave with a checkpoint. */
function memoryDirectory(working, delay) {
  const { files } = working
  const put = (path, text) =>
    text === null ? files.delete(path) : files.set(path, { data: Buffer.from(text), stamp: `${++working.version}` })
  return {
    put,
    get: (path) => files.get(path)?.data.toString(),
    exists: () => true,
    sync: delay,
    async scan() {
      await delay()
      const common = { kind: 'file', mode: 0o600, mtimeMs: 0, inode: 0n, ctimeNs: 1n }
      return [...files].map(([path, { data, stamp }]) => ({
        ...common,
        path,
        stamp,
        bytes: data.length,
        dataBytes: data.length,
      }))
    },
    async *read(path, bytes) {
      for (let offset = 0; offset < bytes; offset += spanBytes) {
        const data = files.get(path)?.data
        if (!(data?.length >= bytes)) return
        yield data.subarray(offset, Math.min(bytes, offset + spanBytes))
      }
    },
    settle: () => delay().then(() => 0n),
    async replace(entries, contentOf) {
      files.clear()
      for (const [path, entry] of entries) {
        const parts = []
        for await (const part of contentOf(entry)) parts.push(part)
        put(path, Buffer.concat(parts))
      }
      await delay()
    },
  }
}
