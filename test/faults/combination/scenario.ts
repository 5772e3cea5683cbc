/**
 * What one seed chooses: a server's options, its callers and a series of events. A new feature adds its values here.
 */
import { Random } from '../../../src/std/random.ts'

const optionValues = {
  transport: ['stdio', 'stdio', 'stdio', 'http'],
  isolation: ['auto', 'auto', 'shared', 'session', 'principal'],
  volume: [false, false, false, false, true, 'home'],
  sandbox: [false, true],
  sleep: [false, false, true],
  credential: ['none', 'none', 'named', 'personal'],
  group: [false, true],
  policy: ['none', 'none', 'deny', 'approval'],
  // `one-machine`: only the first node that ran the server has its program.
  start: ['quick', 'quick', 'slow', 'one-machine'],
  code: ['path', 'package', 'upload'],
  device: [false, false, false, true],
  fallback: [false, true],
  // `grant`: MCP clients use a token of the cluster's authorization server instead of their key.
  signIn: ['key', 'key', 'grant'],
}
/** An editor is a session that accepts requests from the server. */
const callerKinds = ['session', 'editor', 'stateless', 'http', 'workflow']
const eventNames = [
  'update',
  'bad-update',
  'rollback',
  'drain',
  'drain',
  'kill',
  'grow',
  'shrink',
  'stop-all',
  'revoke',
  'policy-change',
  'operator',
  'idle',
]

export function scenarioOf(seed: number) {
  const random = new Random(seed)
  const pick = (values) => values[random.below(values.length)]
  const options = Object.fromEntries(Object.entries(optionValues).map(([name, values]) => [name, pick(values)]))
  // The product refuses these combinations.
  if (options.transport === 'http')
    Object.assign(options, { isolation: 'auto', volume: false, sandbox: false, start: 'quick', code: 'path' })
  if (options.volume) options.isolation = 'auto'
  if (options.volume && options.credential === 'personal') options.credential = 'named'
  // A stand-in must have the same state, or none that is promised.
  options.fallback &&= options.transport === 'http' || stateOf(options, 'editor') === 'shared'
  return {
    options,
    callers: ['ann', 'ann', 'bob', 'bob'].map((user) => ({ user, kind: pick(callerKinds) })),
    events: Array.from({ length: 4 }, () => pick(eventNames)),
  }
}

/** The nearest options that every release since 0.3.0 has. */
export function releasedOptions(options) {
  const isolation = options.isolation === 'principal' ? 'session' : options.isolation
  const released = { code: 'path', device: false, fallback: false, signIn: 'key' }
  return { ...options, ...released, isolation, volume: Boolean(options.volume) }
}

/**
 * What the manual promises a caller about the server's state. It is `durable`, or lives in a process of the `principal`
 * or of this one `client`, or is `shared` by everybody and may be lost without notice.
 */
export function stateOf({ transport, volume, isolation, credential }, kind: string) {
  if (transport === 'http' || volume) return 'durable'
  if (isolation === 'principal' || credential === 'personal') return 'principal'
  if (isolation === 'session' && kind !== 'http' && kind !== 'workflow') return 'client'
  return isolation === 'auto' && kind === 'editor' ? 'client' : 'shared'
}
