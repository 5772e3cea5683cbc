/** One real replica over simulated processes, in virtual time. */
import { LocalReplicas } from '../../src/replica/local-replicas.ts'
import type { Gate } from '../../src/replica/model.ts'
import { standalone, type ReplicaSpec } from '../../src/replica/spec.ts'
import { Random } from '../../src/std/random.ts'
import { ManualClock } from '../cluster/consensus/manual-clock.ts'
import { recordedLog, stdioServer } from '../integration/mcp/upstream/upstreams-under-test.ts'
import { simulatedCall, SimulatedProcesses } from './simulated-processes.ts'

type RunOptions = Partial<Omit<ReplicaSpec, 'server'>> & { gate?: Gate | null; idleMs?: number | null; server?: object }

export function simulatedReplica(seed = 1) {
  const ports = { node: 'n1', clock: new ManualClock(), random: new Random(seed), log: recordedLog() }
  const { clock, random, log } = ports
  const processes = new SimulatedProcesses('n1', ports)
  /** Every status that was published, as `status` or `status: reason`. */
  const published: string[] = []
  const replacementFailures: string[] = []
  const providers = {}
  const replicas = new LocalReplicas({
    providers: () => providers,
    ...ports,
    upstreams: processes,
    onStatus: (_, { status, reason }) => published.push(reason === '' ? status : `${status}: ${reason}`),
    onReplacementFailed: (_, reason) => replacementFailures.push(reason),
  })
  const replica = replicas.of('s')
  const defaults = stdioServer('s')
  return {
    clock,
    random,
    processes,
    providers,
    replicas,
    replica,
    state: replica.state,
    published,
    replacementFailures,
    events: (prefix = '') => log.lines.map(({ event }) => event).filter((event) => event.startsWith(prefix)),
    commands: () => Array.from(processes.alive, ({ command }) => command),
    run(command: string, { gate = null, idleMs = null, server: settings, ...spec }: RunOptions = {}) {
      const server = { ...defaults, timeoutMs: 60_000, ...settings, link: { ...defaults.link, command } }
      replica.command({ kind: 'run', spec: { ...standalone(server), ...spec }, gate, idleMs })
    },
    /** The returned object gets the command that answered, or else the kind of the outcome and its message. */
    call(options?: Parameters<typeof simulatedCall>[0]) {
      const call = { ended: null as string | null }
      void replicas.call(...simulatedCall(options)).then(({ kind, result, error }) => {
        call.ended = kind === 'result' ? (JSON.parse(result).command ?? kind) : `${kind}: ${error.message}`
      })
      return call
    },
    /** Opens a session that is pinned to this node. */
    pin: (session: string) => processes.sessions.set(session, { pins: new Map([['s', 'n1']]), subscriptions: [] }),
    async pass(ms: number, stepMs = Math.max(20, ms / 500)) {
      for (let left = ms; left > 0; left -= stepMs) {
        clock.advance(stepMs)
        await new Promise((resolve) => setImmediate(resolve))
      }
    },
  }
}
