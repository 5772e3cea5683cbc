/** The options of the seeds' servers and clients, and what follows from them. A new feature adds its options here. */

export const slowStartMs = 4000
/** Two nodes without a wire between them have found a relay after this long. */
export const relayFoundMs = 10_000
/** A server with the option `sleep` falls asleep after this long. */
export const idleMs = 5000
export const drainTimeoutMs = 8000
/** How many users' processes of a server with tight capacity a node may run. */
export const tightRoom = 2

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
  // `tight`: a node has capacity for fewer processes than the server has users.
  room: ['ample', 'ample', 'tight'],
  results: ['small', 'large'],
  // `false`: the tool that writes claims `readOnlyHint`.
  hint: ['true', 'false'],
  userVolumes: [false, true],
  // `true`: the entry has the key. `asks`: the server also asks during its calls, and logs during and after them.
  questions: [false, true, 'asks'],
}

/** What the event `policy-change` makes of each policy. */
export const nextPolicy = { none: 'approval', approval: 'deny', deny: 'none' }

/** An editor is a session that accepts requests from the server. A one-off run has a definition of its own. */
export const clientKinds = ['session', 'editor', 'stateless', 'http', 'workflow', 'one-off']
export const isRun = (kind: string): boolean => kind === 'workflow' || kind === 'one-off'

/** Whether the server's old process must end before its new one starts. */
export const stopsFirst = ({ exclusive, volume, userVolumes, device }): boolean =>
  Boolean(exclusive || volume || userVolumes || device)

/** Whether all users share one process of each replica. */
export const hasOneProcess = ({ isolation, volume, credential }): boolean =>
  (isolation === 'shared' || Boolean(volume)) && credential !== 'personal'

/** Whether the callers without a process of their session have one for each credential. */
export const separatesCredentials = ({ transport, isolation, volume, credential }): boolean =>
  transport === 'stdio' && isolation === 'auto' && !volume && credential !== 'personal'

/** The nearest options that the product accepts, and for which the manual makes a promise. */
export function allowed(given) {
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
  if (options.transport === 'http') plain('questions')
  if (options.code === 'upload') plain('source')
  if (options.isolation !== 'principal') plain('lostState', 'users', 'room')
  if (options.isolation !== 'principal') plain('userVolumes')
  if (options.lostState === 'unset' || options.userVolumes) plain('hint')
  // A stand-in must have the same state, or none that is promised.
  options.fallback &&=
    options.transport === 'http' || ['editor', 'http'].every((kind) => stateOf(options, kind) === 'shared')
  return options
}

/**
 * What the manual promises a caller about the server's state. It is `durable`, or lives in a process of the `principal`
 * or of this one `client`, or is `shared` by everybody and may be lost without notice.
 */
export function stateOf({ transport, volume, userVolumes, isolation, credential }, kind: string) {
  if (transport === 'http' || volume || userVolumes) return 'durable'
  if (isolation === 'principal' || credential === 'personal') return 'principal'
  if (isolation === 'session' && ['session', 'editor', 'stateless'].includes(kind)) return 'client'
  return isolation === 'auto' && kind === 'editor' ? 'client' : 'shared'
}
