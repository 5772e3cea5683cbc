/** What one seed chooses. A new feature adds its options here, and its events to events.ts. */
import { faultNames, plannedNames } from './events.ts'
import { SeededRandom } from './world/time.ts'

/** The first value of each option is the plainest, and a value that is listed twice is twice as likely. */
export const serverOptions = {
  transport: ['stdio', 'stdio', 'stdio', 'stdio', 'http'],
  source: ['api', 'api', 'api', 'file'],
  isolation: ['shared', 'auto', 'session', 'principal', 'principal'],
  lostState: ['fail', 'notify'],
  users: ['replicas', 'spread'],
  replicas: [1, 1, 2, 'all'],
  exclusive: [false, false, false, false, true],
  volume: [false, false, false, false, false, true, 'home'],
  sandbox: [false, true],
  sleep: [false, false, false, true],
  credential: ['none', 'none', 'named', 'personal'],
  group: [false, true],
  policy: ['none', 'none', 'deny', 'approval'],
  // `one-machine`: only the first machine that ran the server has its program.
  start: ['quick', 'quick', 'slow', 'slow', 'one-machine'],
  flaw: ['none', 'none', 'none', 'none', 'none', 'none', 'crashes', 'hangs', 'slow-calls', 'slow-stop'],
  code: ['path', 'package', 'upload'],
  device: [false, false, false, true],
  fallback: [false, false, true],
  retry: [false, true],
}

/** An editor is a session that accepts requests from the server. A one-off run has a definition of its own. */
export const clientKinds = ['session', 'editor', 'stateless', 'http', 'workflow', 'one-off']

export type Plan = ReturnType<typeof drawPlan>

export function drawPlan(seed: number) {
  const random = new SeededRandom(seed)
  const isHeld = random.below(4) === 0
  const servers = ['a', 'b', 'c'].map((name) => ({ name, ...drawOptions(random, isHeld) }))
  const userCount = random.below(25) === 0 ? random.between(20, 100) : random.between(3, 5)
  const users = Array.from({ length: userCount }, (_, index) => ({
    name: `user${index}`,
    signIn: random.pick(['key', 'key', 'grant']),
    // Every server has at least two users, and some users have two clients of one server.
    clients: [index, index + (random.below(4) === 0 && index >= 3 ? 0 : 1)].map((each) => ({
      server: servers[each % servers.length].name,
      kind: random.pick(clientKinds),
    })),
  }))
  const event = (names: string[], at: number) => ({ name: random.pick(names), at, seed: random.uint32() })
  const changes = plannedNames.filter((name) => name !== 'raise-level')
  const planned = Array.from({ length: 3 }, () => event(changes, random.below(8000)))
  const mixed = [faultNames, faultNames, faultNames, changes].map((names) => event(names, random.below(10_000)))
  if (isHeld) random.pick([planned, mixed]).push(event(['raise-level'], random.below(8000)))
  return { seed, nodes: random.pick([3, 3, 3, 5]), isHeld, hasSagas: true, servers, users, planned, mixed }
}

function drawOptions(random: SeededRandom, isHeld: boolean) {
  const drawn = Object.entries(serverOptions).map(([name, values]) => [name, random.pick<unknown>(values)])
  return allowed(Object.fromEntries(drawn), isHeld)
}

/** The nearest options that the product accepts. A cluster that is held back at the last release's level lacks the newest keys. */
export function allowed(given, isHeld: boolean) {
  const options = { ...given }
  const plain = (...names: string[]) => names.forEach((name) => (options[name] = serverOptions[name][0]))
  if (options.transport === 'http') {
    plain('volume', 'sandbox', 'start', 'code', 'exclusive', 'device')
    options.isolation = 'auto'
  }
  if (options.volume || options.exclusive) {
    plain('replicas', 'users')
    options.isolation = options.volume ? 'auto' : 'shared'
    if (options.credential === 'personal') options.credential = 'named'
  }
  if (options.code === 'upload') plain('source')
  if (isHeld || options.isolation !== 'principal') plain('lostState', 'users')
  // A stand-in must have the same state, or none that is promised.
  options.fallback &&= options.transport === 'http' || stateOf(options, 'editor') === 'shared'
  return options
}

/**
 * What the manual promises a caller about the server's state. It is `durable`, or lives in a process of the `principal` or of
 * this one `client`, or is `shared` by everybody and may be lost without notice.
 */
export function stateOf({ transport, volume, isolation, credential }, kind: string) {
  if (transport === 'http' || volume) return 'durable'
  if (isolation === 'principal' || credential === 'personal') return 'principal'
  if (isolation === 'session' && ['session', 'editor', 'stateless'].includes(kind)) return 'client'
  return isolation === 'auto' && kind === 'editor' ? 'client' : 'shared'
}
