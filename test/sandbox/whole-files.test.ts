/**
 * Seeded servers save in several ways, while cancellations, repeats, stops and kills hit them. After each of those,
 * the next process must find a whole file with every acknowledged id. A seed repeats its actions, but not their timing.
 */
import { readFileSync } from 'node:fs'
import { setTimeout as sleep } from 'node:timers/promises'
import { expect, it, onTestFinished } from 'vitest'
import { Random } from '../../src/std/random.ts'
import { send, sendUntil } from '../e2e/security/principals.ts'
import { cluster, running } from '../e2e/servers/package-bed.ts'
import { succeeds, useTeamCluster } from '../e2e/servers/user-volume-bed.ts'
import { seedsOf } from '../seeds.ts'
import { waitFor } from '../wait.ts'
import { directoryWith } from './helpers.ts'

useTeamCluster('sandboxed')

const upload = directoryWith({
  'main.mjs': readFileSync(new URL('../fixtures/saving-server.mjs', import.meta.url), 'utf8'),
})
/** Every other seed rewrites in place, which has the most ways to go wrong. */
const otherWays = ['WAL', 'rename', 'DELETE', 'append']

class Play {
  readonly history = []
  readonly problems = []
  readonly #acknowledged = new Set<string>()
  readonly #random: Random
  readonly #name: string
  #count = 0

  constructor(name: string, random: Random) {
    this.#name = name
    this.#random = random
  }

  pick(...choices) {
    return choices[this.#random.below(choices.length)]
  }

  async call(tool: string, input = {}, timeoutMs = 30_000) {
    const route = `POST /tools/${this.#name}__${tool}/call`
    const { body } = await send(running(), 'ada', route, { arguments: input, timeoutMs }).catch(() => ({ body: null }))
    this.history.push(`${tool} ${JSON.stringify(input)}: ${body?.result ? 'ok' : JSON.stringify(body)}`)
    return body?.result?.structuredContent
  }

  /** Returns the id, whether or not the call has succeeded. */
  async add({ timeoutMs, id = `id-${(this.#count += 1)}`, ...timing } = {}) {
    if (await this.call('add', { id, ...timing }, timeoutMs)) this.#acknowledged.add(id)
    return id
  }

  async list() {
    const route = `POST /tools/${this.#name}__list/call`
    return (await sendUntil(running(), 'ada', route, (body) => body?.result, { arguments: {} })).result
      .structuredContent
  }

  /** Notes what is wrong with the ids that the server has now. */
  async check() {
    const { ids, damage } = await this.list()
    if (damage !== null) this.problems.push(damage)
    for (const id of this.#acknowledged.difference(new Set(ids))) this.problems.push(`${id} is lost`)
  }

  /** Each leaves the server at some point of a save, and may return calls that are still running. */
  readonly moments = {
    'between calls': () => sleep(this.pick(0, 30, 70)),
    'during calls': async () => {
      const calls = Array.from({ length: 3 }, () => this.add({ pauseMs: this.pick(0, 40, 200) }))
      await sleep(this.pick(10, 60, 250))
      return { calls }
    },
    'during a cancelled call': () => this.add({ pauseMs: 60_000, timeoutMs: 200 }),
    'after the repeat of a cancelled call': async () => {
      const id = await this.add({ pauseMs: this.pick(0, 400), lingerMs: 2000, timeoutMs: 200 })
      await this.add({ id })
    },
    'after the repeat of a call that waited for a slow one': async () => {
      const calls = [this.call('wait', { ms: 2500 })]
      await sleep(50)
      await this.add({ id: await this.add({ timeoutMs: 400 }) })
      return { calls }
    },
    'during a save from a timer': () => this.call('stall', {}, 2000),
  }

  readonly faults = {
    restart: () => succeeds('server', 'restart', this.#name),
    update: () => succeeds('server', 'update', this.#name, '--yes', '-e', `ROUND=${(this.#count += 1)}`),
    crash: () => this.call('die', { how: 'exit' }),
    kill: () => this.call('die', { how: 'kill' }),
    'kill of the node': () => this.#restartNode('SIGKILL'),
    'stop of the node': () => this.#restartNode('SIGTERM'),
  }

  async #restartNode(signal) {
    const { volumes } = (await send(running(), 'admin', 'GET /volumes?user=ada')).body
    const node = cluster.node(volumes.find(({ name }) => name === this.#name).node)
    await node.kill(signal)
    // Another node takes over only if the user calls before this one is back.
    await Promise.resolve(this.pick(true, false) && this.check()).finally(() => node.restart())
  }
}

it.each(seedsOf(4))('keeps files whole and acknowledged writes with seed %i', async (seed) => {
  const name = `saver${seed}`
  const play = new Play(name, new Random(seed))
  const habits = {
    way: seed % 2 === 1 ? 'in-place' : otherWays[(seed / 2) % otherWays.length],
    hasTimer: play.pick(true, false),
    atExit: play.pick('ignore', 'finish', 'save', 'save-slowly'),
    answersCancel: play.pick(true, false),
    hasLog: play.pick(true, false, false),
  }
  play.history.push(JSON.stringify(habits))
  const command = ['--', 'node', '--no-warnings', 'main.mjs', JSON.stringify(habits)]
  await succeeds(
    'server',
    'add',
    name,
    '--upload',
    upload,
    '--set',
    'rollout.healthyMs=0',
    '--set',
    'rollout.drainMs=100',
    ...command,
  )
  onTestFinished(() => send(running(), 'admin', `DELETE /servers/${name}`))
  const moments = Object.keys(play.moments)
  while (moments.length > 0) {
    await waitFor('a write', () => play.call('add', { id: 'first' }), 60_000, 100)
    await play.add()
    const { run } = await play.list()
    const [moment] = moments.splice(play.pick(...moments.keys()), 1)
    const fault = play.pick(...Object.keys(play.faults))
    play.history.push(`${fault} ${moment}`)
    const { calls = [] } = (await play.moments[moment]()) ?? {}
    await play.faults[fault]()
    await Promise.all(calls)
    await waitFor('a new process', async () => (await play.list()).run !== run, 60_000, 50)
    await play.check()
    expect(play.problems, play.history.join('\n')).toEqual([])
  }
})
