/** Plays a scenario on real nodes, and returns the promises that were broken. */
import { setTimeout as sleep } from 'node:timers/promises'
import { connect } from './callers.ts'
import { events } from './events.ts'
import { isLossNotice, leaks, lostWrites, wrongEffects } from '../../cluster-simulation/checks/promises.ts'
import { stateOf } from './scenario.ts'
import { staffKeys, World } from './world.ts'

/** How long a status may lag behind. It covers a failure detection and an election on a busy machine. */
const statusLagMs = 20_000
/** A client stops waiting after this long. An approved call may wait minutes for a server that is down. */
const patienceMs = 20_000

/** Clusters start one at a time, because a start takes far more CPU than the rest. */
let lastStart: Promise<unknown> = Promise.resolve()

export async function play(scenario, cli: string) {
  const world = Object.assign(new World(), { cli })
  const run = new Run(world, scenario.callers)
  try {
    const started = lastStart.then(() => world.start(scenario.options, cli))
    lastStart = started.catch(String)
    await started
    await run.step(async () => {})
    for (const name of scenario.events) {
      if (run.broken.length > 0) break
      await events[name](world, (action) => run.step(action))
    }
    if (run.broken.length > 0) run.broken.push(world.keepLogs())
    return { broken: [...new Set(run.broken)], calls: run.calls }
  } catch (cause) {
    throw new Error(`${String(cause)}\n${world.keepLogs()}`, { cause })
  } finally {
    await world.stop()
  }
}

class Run {
  readonly broken: string[] = []
  readonly calls = []
  readonly #sights = []
  readonly #clients = []
  readonly #world
  readonly #callers
  #tick = 0
  #steps = 0

  constructor(world, callers) {
    this.#world = world
    this.#callers = callers
  }

  /** Runs the action under calls. Then every client writes and reads once more, and the promises are checked. */
  async step(action) {
    if (this.broken.length > 0) return
    this.#steps += 1
    await this.#meanwhile([() => this.#approve()], async () => {
      const load = this.#currentClients().map((client) => () => this.#writeAndRead(client))
      await this.#meanwhile(load, action)
      // Every client goes on calling until all are checked. The status of a personal server rests on the calls of two
      // users, because one user's failure may be a wrong key.
      const checked = new Set()
      const clients = this.#currentClients()
      const reads = clients.map((client) => async () => checked.has(client) && this.#call(client, 'get'))
      await this.#meanwhile(reads, () =>
        Promise.all(clients.map((client) => this.#checkStatus(client).then(() => checked.add(client)))),
      )
    })
    await this.#lookAround()
    const effects = this.#world.linesOf('effects')
    const stolen = { mark: 'the operator', text: this.#world.linesOf('seen-by-operator').join(' ') }
    this.broken.push(
      ...wrongEffects(this.calls, effects),
      ...lostWrites(this.calls),
      ...this.#world.linesOf('unwanted').map(() => 'a release ran that nobody had asked for'),
      ...leaks([...this.#sights, stolen]),
    )
  }

  /** Repeats each chore until the work has ended. */
  async #meanwhile(chores, work) {
    const state = { isOver: false }
    const repeat = async (chore) => {
      do await chore().then(() => sleep(300))
      while (!state.isOver)
    }
    await Promise.all([work().finally(() => (state.isOver = true)), ...chores.map(repeat)])
  }

  #currentClients() {
    const { people, options } = this.#world
    return this.#callers.map(({ user, kind }, index) => {
      const person = people[user]
      if (this.#clients[index]?.person !== person)
        this.#clients[index] = {
          index,
          person,
          kind,
          state: stateOf(options, kind),
          call: connect(this.#world, person, kind, index),
        }
      return this.#clients[index]
    })
  }

  async #writeAndRead(client) {
    const word = `${client.person.mark}${(this.#tick += 1)}`
    await this.#call(client, 'put', { word, isRisky: this.#tick % 2 === 0 })
    return this.#call(client, 'get')
  }

  async #call(client, tool, input = {}) {
    const { person, state } = client
    // Where the product keeps users apart, all use the same box, and their reads with an idempotency key are identical.
    const box = state === 'principal' || state === 'client' ? 'mine' : person.mark.replaceAll('~', '')
    const key = `${tool}-${client.index % 2}-${(client.calls = (client.calls ?? 0) + 1)}`
    const began = (this.#tick += 1)
    const outcome = await Promise.race([
      client
        .call(tool, { box, ...input }, key)
        .catch((error) => ({ error: { code: 'connection-lost', message: String(error) } })),
      sleep(patienceMs, { error: { code: 'abandoned', message: `no answer within ${patienceMs} ms` } }, { ref: false }),
    ])
    const call = { client, tool, ...input, ...outcome, began, ended: (this.#tick += 1), step: this.#steps }
    this.calls.push(call)
    this.#sights.push({ mark: person.mark, text: JSON.stringify(outcome) })
    return call
  }

  /** A server that claims to serve answers, and one that does not says why. */
  async #checkStatus(client) {
    let since = performance.now()
    const noteReason = ({ isServing, problem }) => !isServing && problem && (since = performance.now())
    for (const giveUpAt = since + 3 * statusLagMs; ; await sleep(500)) {
      // A workflow step waits for a server that is down. That time is no lag if the status gives the reason meanwhile.
      const watch = setInterval(() => void this.#claim().then(noteReason, String), 2000)
      const read = await this.#writeAndRead(client).finally(() => clearInterval(watch))
      if (read.error === undefined) return
      if (isLossNotice(read) && performance.now() < giveUpAt) continue
      const { isServing, problem } = await this.#claim()
      if (!isServing && problem) {
        // Give a replacement the time to start, so that the next event meets a server that serves.
        if (performance.now() > giveUpAt - 2 * statusLagMs) return
        since = performance.now()
      } else if (performance.now() - since > statusLagMs) {
        const claim = isServing ? 'claims to serve' : 'gives no reason'
        return void this.broken.push(
          `the server ${claim}, but a ${client.kind} client gets ${JSON.stringify(read.error)}`,
        )
      }
    }
  }

  async #claim() {
    const view = await this.#world.admin('GET /servers/boxes')
    // Releases before 0.4.0 have only the status and the replicas' reasons.
    const isServing = view.isServing ?? ['ready', 'sleeping'].includes(view.status)
    const problem = 'problem' in view ? view.problem : (view.replicas[0]?.reason ?? view.pending?.reason)
    return { isServing, problem }
  }

  async #approve() {
    // An event may have stopped every node.
    const send = (route, body?) => this.#world.send(staffKeys.admin, route, body).catch(() => ({ body: {} }))
    const { approvals = [] } = (await send('GET /approvals?status=pending')).body
    for (const { id } of approvals) await send(`POST /approvals/${id}/approve`, {})
  }

  /** Each user opens the lists that could show the other's calls. Runs belong to a name, so only ann lists those. */
  async #lookAround() {
    for (const { name, key, mark } of Object.values(this.#world.people))
      for (const list of ['calls', 'approvals', 'credentials', 'tools', ...(name === 'ann' ? ['runs'] : [])])
        this.#sights.push({ mark, text: (await this.#world.send(key, `GET /${list}`)).text })
  }
}
