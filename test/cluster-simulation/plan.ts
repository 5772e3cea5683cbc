/**
 * What one seed chooses. A new feature adds its options here, and its events to events.ts.
 *
 * This is swarm testing: a seed switches most options, kinds of clients and kinds of events off, and repeats the rest. That is
 * cheaper than a little of everything, and reaches states that a feature which is always on would hide.
 */
import { levelOf, supportedFeatureLevel } from '../../src/model/feature-level.ts'
import { faultNames, plannedNames } from './events.ts'
import { SeededRandom } from './world/time.ts'

/** The first value of each option is the plainest, and a value that is listed twice is twice as likely. */
export const serverOptions = {
  isolation: ['shared', 'auto', 'session', 'principal', 'principal', 'principal', 'principal'],
  lostState: ['unset', 'fail', 'notify'],
  users: ['replicas', 'spread'],
  replicas: [1, 1, 2, 'all'],
  // `one-machine`: only the first machine that ran the server has its program.
  start: ['quick', 'quick', 'quick', 'quick', 'slow', 'slow', 'slow', 'one-machine'],
  stop: ['quick', 'slow'],
  transport: ['stdio', 'http'],
  source: ['api', 'file'],
  exclusive: [false, true],
  volume: [false, true, true, 'home', 'home'],
  sandbox: [false, true, true],
  sleep: [false, true],
  credential: ['none', 'named', 'personal'],
  group: [false, true],
  policy: ['none', 'deny', 'approval', 'approval'],
  flaw: ['none', 'crashes', 'hangs', 'slow-calls'],
  code: ['path', 'package', 'upload'],
  device: [false, false, true],
  fallback: [false, true],
  retry: [false, true],
  // `tight`: a node has room for fewer processes than the server has users.
  room: ['ample', 'ample', 'tight'],
  results: ['small', 'large'],
  // `false`: the tool that writes claims `readOnlyHint`.
  hint: ['true', 'false'],
  userVolumes: [false, true],
}

const drawnOptions = Object.keys(serverOptions).filter((name) => name !== 'userVolumes')
/** They cost nothing, so no seed switches them off. */
const basicOptions = ['isolation', 'lostState', 'users', 'replicas', 'start', 'stop', 'room', 'hint']
/** Each of these leaves users no process of their own. So most seeds give them only to the second server. */
const singleProcessOptions = ['transport', 'exclusive', 'volume']

/** An editor is a session that accepts requests from the server. A one-off run has a definition of its own. */
export const clientKinds = ['session', 'editor', 'stateless', 'http', 'workflow', 'one-off']
export const isRun = (kind: string): boolean => kind === 'workflow' || kind === 'one-off'

/** Further lots for the events that most features must survive. */
const commonChanges = ['update', 'update', 'update', 'bad-update', 'bad-update', 'drain', 'drain']
const commonFaults = ['partition', 'partition', 'partition', 'kill']

export type Plan = ReturnType<typeof drawPlan>

export function drawPlan(seed: number) {
  const random = new SeededRandom(seed)
  const oneIn = (count: number): boolean => random.below(count) === 0
  // The level of the last release, or the last one at which nodes could not start a user's process for each other.
  const heldAt = oneIn(5) ? random.pick([supportedFeatureLevel - 1, levelOf.userProcesses - 1]) : null
  const isCrowd = oneIn(40)
  const switchedOn = drawnOptions.filter(
    (name) => (basicOptions.includes(name) || random.below(5) < 2) && !(isCrowd && name === 'room'),
  )
  const ofFirst = oneIn(4) ? switchedOn : switchedOn.filter((name) => !singleProcessOptions.includes(name))
  // It follows from the seed's number, so that half of the seeds keep users' state in memory alone.
  const userVolumes = seed % 2 === 1
  const servers = [
    { name: 'a', ...allowed({ ...drawOptions(random, ofFirst), userVolumes }, heldAt) },
    { name: 'b', ...allowed({ ...drawOptions(random, switchedOn), userVolumes: false }, heldAt) },
  ]
  const users = drawUsers(random, servers, isCrowd ? random.between(20, 50) : random.pick([3, 3, 4]))
  const { planned, mixed } = drawEvents(random, heldAt !== null)
  const [nodes, hasSagas, hasKeys] = [oneIn(8) ? 5 : 3, oneIn(5), oneIn(3)]
  // Faults that overlap mostly take the quorum, and then nothing fails over.
  const hasSingleFaults = oneIn(2)
  return { seed, nodes, heldAt, hasSagas, hasKeys, hasSingleFaults, servers, users, planned, mixed }
}

const some = <Value>(random: SeededRandom, count: number, values: readonly Value[]): Value[] =>
  Array.from({ length: count }, () => random.pick(values))

function drawUsers(random: SeededRandom, servers: readonly { name: string }[], count: number) {
  const kinds = some(random, 3, [...clientKinds, ...clientKinds.filter((kind) => !isRun(kind))])
  const signIns = random.below(4) === 0 ? ['key', 'grant'] : ['key']
  return Array.from({ length: count }, (_, index) => {
    // Every user calls every server, and the first two have a second client of one.
    const called = [...servers, ...servers.slice(index, index + 1)]
    const clients = called.map(({ name }) => ({ server: name, kind: random.pick(kinds) }))
    return { name: `user${index}`, signIn: random.pick(signIns), clients }
  })
}

/** The pace decides how many events overlap. */
function drawEvents(random: SeededRandom, isHeld: boolean) {
  const changes = some(random, 5, [...plannedNames.filter((name) => name !== 'raise-level'), ...commonChanges])
  const faults = some(random, 3, [...faultNames, ...commonFaults])
  const everyMs = random.pick([2500, 3000, 4000])
  const timed = (names: string[]) =>
    names.map((name) => ({ name, at: random.below(names.length * everyMs), seed: random.uint32() }))
  const planned = some(random, random.between(9, 13), changes)
  const mixed = [...some(random, random.between(7, 11), faults), ...some(random, random.between(4, 5), changes)]
  if (isHeld) random.pick([planned, mixed]).push('raise-level')
  return { planned: timed(planned), mixed: timed(mixed) }
}

function drawOptions(random: SeededRandom, switchedOn: readonly string[]) {
  const drawn = Object.entries(serverOptions).map(([name, values]) => [
    name,
    switchedOn.includes(name) ? random.pick<unknown>(values) : values[0],
  ])
  return Object.fromEntries(drawn)
}

/** Whether the cluster begins below the level that has `lostState` and `placement.users`. */
export const lacksUserProcesses = (heldAt: number | null): boolean => (heldAt ?? Infinity) < levelOf.userProcesses

/** The nearest options that the product accepts, and for which the manual makes a promise. */
export function allowed(given, heldAt: number | null) {
  const options = { ...given }
  const plain = (...names: string[]) => names.forEach((name) => (options[name] = serverOptions[name][0]))
  if (options.transport === 'http') {
    plain('volume', 'sandbox', 'start', 'stop', 'code', 'exclusive', 'device')
    options.isolation = 'auto'
  }
  if (options.volume || options.exclusive) {
    plain('replicas', 'users')
    options.isolation = options.volume ? 'auto' : 'shared'
    if (options.credential === 'personal') options.credential = 'named'
  }
  if (options.code === 'upload') plain('source')
  if (lacksUserProcesses(heldAt) || options.isolation !== 'principal') plain('lostState', 'users', 'room')
  if (heldAt !== null || options.isolation !== 'principal') plain('userVolumes')
  if (options.lostState === 'unset' || options.userVolumes) plain('hint')
  // A stand-in must have the same state, or none that is promised.
  options.fallback &&= options.transport === 'http' || stateOf(options, 'editor') === 'shared'
  return options
}

/**
 * What the manual promises a caller about the server's state. It is `durable`, or lives in a process of the `principal` or of
 * this one `client`, or is `shared` by everybody and may be lost without notice.
 */
export function stateOf({ transport, volume, userVolumes, isolation, credential }, kind: string) {
  if (transport === 'http' || volume || userVolumes) return 'durable'
  if (isolation === 'principal' || credential === 'personal') return 'principal'
  if (isolation === 'session' && ['session', 'editor', 'stateless'].includes(kind)) return 'client'
  return isolation === 'auto' && kind === 'editor' ? 'client' : 'shared'
}
