/**
 * What one seed chooses. A new feature adds its options to options.ts, and its events to events.ts.
 *
 * Every third seed is quiet: it has one planned change, or one pair, and no fault. The others overlap many changes and
 * faults.
 *
 * This is swarm testing: a seed switches most options, kinds of clients and kinds of events off, and repeats the rest.
 * That is cheaper than a little of everything, and reaches states that a feature which is always on would hide.
 */
import { lowestFeatureLevel } from '../../src/model/cluster/feature-level.ts'
import { faultNames, plannedNames } from './events.ts'
import { momentsOf } from './moments.ts'
import { allowed, clientKinds, isRun, serverOptions } from './options.ts'
import { SeededRandom } from './world/time.ts'

const drawnOptions = Object.keys(serverOptions).filter((name) => !['userVolumes', 'questions'].includes(name))
/** They cost nothing, so no seed switches them off. */
const basicOptions = ['isolation', 'lostState', 'users', 'replicas', 'start', 'stop', 'room', 'hint']
/** Each of these leaves users no process of their own. So most seeds give them only to the second server. */
const singleProcessOptions = ['transport', 'exclusive', 'volume']

/** Further lots for the events that most features must survive. */
const commonChanges = ['update', 'update', 'update', 'bad-update', 'bad-update', 'drain', 'drain']
const commonFaults = ['partition', 'partition', 'partition', 'kill', 'power-cut', 'kill-all']
/** These wait for something themselves, or do not depend on the moment. */
const unaimedFaults = new Set(['cascade', 'lost-disk', 'clock-jump'])
const drawnChanges = plannedNames.filter((name) => name !== 'raise-level')

export type Plan = ReturnType<typeof drawPlan>

export function drawPlan(seed: number, isQuiet = seed % 3 === 2) {
  const random = new SeededRandom(seed)
  const oneIn = (count: number): boolean => random.below(count) === 0
  const heldAt = oneIn(5) ? lowestFeatureLevel : null
  const isCrowd = oneIn(40)
  const switchedOn = drawnOptions.filter(
    (name) => (basicOptions.includes(name) || random.below(5) < 2) && !(isCrowd && name === 'room'),
  )
  const ofFirst = oneIn(4) ? switchedOn : switchedOn.filter((name) => !singleProcessOptions.includes(name))
  // It follows from the seed's number, so that half of the seeds keep users' state in memory alone.
  const userVolumes = seed % 2 === 1
  // A cluster never settles if it lacks capacity or a program. Only a slow start shows whether a call has waited for
  // it.
  const settled = isQuiet && { room: 'ample', start: oneIn(4) ? 'quick' : 'slow' }
  // Few servers can have a fallback, so chance alone would give one to too few seeds.
  const fallback = seed % 3 === 0 && { fallback: true }
  // Likewise, a shared server that asks needs several options and clients at once.
  const questions = seed % 7 === 3 ? 'asks' : seed % 4 === 0
  const asking = questions === 'asks' && {
    isolation: 'shared',
    transport: 'stdio',
    volume: seed % 3 === 1,
    exclusive: seed % 3 === 2,
  }
  const servers = [
    { name: 'a', ...allowed({ ...drawOptions(random, ofFirst), ...settled, userVolumes, questions }) },
    {
      name: 'b',
      ...allowed({
        ...drawOptions(random, switchedOn),
        ...settled,
        ...fallback,
        ...asking,
        userVolumes: false,
        questions,
      }),
    },
  ]
  const users = drawUsers(random, servers, isCrowd ? random.between(20, 50) : random.pick([3, 3, 4]))
  const [nodes, hasSagas, hasKeys] = [oneIn(8) ? 5 : 3, !isQuiet && oneIn(3), oneIn(2)]
  const { planned, mixed } = isQuiet ? drawQuietEvents(random) : drawEvents(random, { seed, heldAt, servers, hasSagas })
  // Faults that overlap mostly take the quorum, and then nothing fails over.
  const hasSingleFaults = oneIn(2)
  // A relay that leaves takes the calls in flight with it, which only a fault may do.
  const hasRelay = oneIn(3) && planned.every(({ name }) => name !== 'shrink')
  // A quiet seed allows no call to wait, and distance is a wait.
  const distance = !isQuiet && oneIn(3) ? drawDistance(random) : null
  return {
    seed,
    isQuiet,
    nodes,
    heldAt,
    distance,
    hasRelay,
    hasSagas,
    hasKeys,
    hasSingleFaults,
    servers,
    users,
    planned,
    mixed,
  }
}

const some = <Value>(random: SeededRandom, count: number, values: readonly Value[]): Value[] =>
  Array.from({ length: count }, () => random.pick(values))

/** The list has regions for the machines that join later, too. */
function drawDistance(random: SeededRandom) {
  const regions = some(
    random,
    12,
    random.pick([
      ['eu', 'us'],
      ['eu', 'us', 'asia'],
    ]),
  )
  return { regions, roundTripMs: random.pick([80, 200]) }
}

function drawUsers(random: SeededRandom, servers, count: number) {
  const kinds = some(random, 3, [...clientKinds, ...clientKinds.filter((kind) => !isRun(kind))])
  const signIns = random.below(4) === 0 ? ['key', 'grant'] : ['key']
  return Array.from({ length: count }, (_, index) => {
    // Every user calls every server, and the first two have a second client of one.
    const called = [...servers, ...servers.slice(index, index + 1)]
    const clients = called.map(({ name, questions }, place) => {
      const kind = random.pick(kinds)
      return { server: name, kind: questions === 'asks' && index < 2 && place < servers.length ? 'editor' : kind }
    })
    return { name: `user${index}`, signIn: random.pick(signIns), clients }
  })
}

function drawQuietEvents(random: SeededRandom) {
  const names = [
    random.pick([...drawnChanges, ...commonChanges]),
    ...some(random, random.below(3) === 0 ? 0 : 1, commonChanges),
  ]
  // A rollback follows an update, so it is a pair already.
  const chosen = names[0] === 'rollback' ? ['rollback'] : names
  return { planned: chosen.map((name) => ({ name, at: random.below(4000), seed: random.uint32() })), mixed: [] }
}

/** The pace decides how many events overlap. */
function drawEvents(random: SeededRandom, { seed, heldAt, servers, hasSagas }) {
  const changes = some(random, 5, [...drawnChanges, ...commonChanges])
  const faults = some(random, 3, [...faultNames, ...commonFaults])
  const moments = some(random, 4, momentsOf({ servers, hasSagas }))
  const everyMs = random.pick([2500, 3000, 4000])
  const aimOf = (name: string) =>
    faultNames.includes(name) && !unaimedFaults.has(name) && random.below(4) > 0 && { aim: random.pick(moments) }
  const timed = (names: string[]) =>
    names.map((name) => ({ name, at: random.below(names.length * everyMs), seed: random.uint32(), ...aimOf(name) }))
  // Some events are dealt in turn, so that a few consecutive seeds have them all.
  const turn = seed - Math.floor((seed + 1) / 3)
  const dealt = (names: string[], place: number): string => names[place % names.length]
  const planned = [dealt(drawnChanges, 2 * turn), ...some(random, random.between(3, 5), changes)]
  const mixed = [
    dealt(faultNames, turn),
    dealt(drawnChanges, 2 * turn + 1),
    ...some(random, random.between(4, 7), faults),
    ...some(random, random.between(2, 4), changes),
  ]
  if (heldAt !== null) random.pick([planned, mixed]).push('raise-level')
  return { planned: timed(planned), mixed: timed(mixed) }
}

function drawOptions(random: SeededRandom, switchedOn: readonly string[]) {
  const drawn = Object.entries(serverOptions).map(([name, values]) => [
    name,
    switchedOn.includes(name) ? random.pick<unknown>(values) : values[0],
  ])
  return Object.fromEntries(drawn)
}
