/**
 * One seed chooses a series of commands, crashes, calls and sessions for one replica. The invariants must hold after
 * each.
 */
import { setImmediate } from 'node:timers/promises'
import { expect, it } from 'vitest'
import { acceptsCalls } from '../../src/model/server/replica.ts'
import { simulatedCall } from './simulated-processes.ts'
import { simulatedReplica } from './simulated-replica.ts'
import { seedsOf } from '../seeds.ts'

const seeds = seedsOf(30, 0)

it.each(seeds)('does what it publishes (seed %i)', async (seed) => {
  const t = simulatedReplica(seed)
  const { random, replica, state, processes } = t
  const pick = <Item>(items: readonly Item[]): Item => items[random.below(items.length)]
  const isExclusive = seed % 3 === 0
  const idleMs = seed % 2 === 0 ? 600 : null
  const isAccepting = () => state.published !== null && acceptsCalls(state.published, 'serving')
  const server = { rollout: { drainMs: 2000 } }
  const faults: string[] = []
  let [epoch, open] = [isExclusive ? 1 : 0, 0]

  const call = () => {
    const wasAccepting = isAccepting()
    const session = pick([null, 'a', 'b'])
    if (session !== null) t.pin(session)
    open += 1
    void t.replicas
      .call(...simulatedCall({ ms: pick([0, 50, 900]), session }))
      .then(({ kind, error }) => {
        if (kind === 'not-sent' ? wasAccepting && isAccepting() : !wasAccepting)
          faults.push(`${kind} (${error?.message}) with ${JSON.stringify(state.published)}`)
      })
      .catch((error) => faults.push(error.message))
      .finally(() => (open -= 1))
  }
  const run = (round: number) => {
    const gate = pick([null, { healthyMs: 400, rollout: round }, { healthyMs: 400, rollout: null }])
    const command = pick(['good-1', 'good-2', 'good-3', 'slow', 'bad', 'late', 'sick'])
    const [before, wasAccepting] = [state.current, isAccepting()]
    t.run(command, { epoch, idleMs, gate, server })
    const isKept = state.current === before || t.events('replica-').at(-1) === 'replica-reinstated'
    if (gate !== null && !isExclusive && !isKept) faults.push('a gated spec replaced the process at once')
    if (wasAccepting && !isAccepting()) faults.push('a replacement stopped the calls at once')
  }
  const remove = () => {
    replica.command({ kind: 'remove', reason: pick([null, 'moved']) })
    if (isExclusive) epoch += 1
  }

  for (let round = 1; round <= 60; round += 1) {
    pick<(round: number) => unknown>([
      run,
      run,
      run,
      call,
      call,
      () => pick([remove, () => replica.command({ kind: pick(['restart', 'hold']) })])(),
      () => isExclusive || replica.command({ kind: 'retire', limitMs: pick([1000, Infinity]) }),
      () => processes.alive.size > 0 && pick([...processes.alive]).exit(),
      () => t.replicas.sessionsEnded([pick(['a', 'b'])]),
    ])(round)
    for (let step = random.below(8); step >= 0; step -= 1) {
      if (random.below(3) === 0) call()
      // A refusal settles before any time passes.
      await setImmediate()
      await t.pass(1, pick([20, 20, 150, 150, 700, 4000]))
      if (isExclusive && processes.alive.size > 1) faults.push(`${t.commands().join(' and ')} run together`)
      if (state.published?.status !== 'ready' && state.published?.reason === '') faults.push('no reason is given')
      expect(faults, `round ${round}`).toEqual([])
    }
  }

  // Whatever came before, a good definition ends up as the only process, and a shutdown leaves nothing.
  t.run('last', { epoch, gate: { healthyMs: 400, rollout: 0 }, server })
  // The update may first wait 10 s for a slow start, behind which calls are queued.
  await t.pass(20_000, 200)
  expect([t.commands(), t.published.at(-1), open, faults]).toEqual([['last'], 'ready', 0, []])
  const stopped = t.replicas.stop()
  await t.pass(100)
  await stopped
  expect([t.commands(), state.wakeAt]).toEqual([[], Infinity])
})
