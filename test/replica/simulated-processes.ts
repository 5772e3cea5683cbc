/**
 * Stands in for the connections of one node, in virtual time. A server's `command` says how its process behaves: `bad`
 * never starts, nor does `locked`, which finds its lock held, `bad-NODE` not on that node, `late` exits soon after its
 * start, `slow` needs 15 s to start, `sick` fails its health check, and `stubborn` ends only when it is killed.
 */
import type { Outcome } from '../../src/mcp/calls/call.ts'
import { defaultLimits } from '../../src/mcp/upstream/limits.ts'
import type { Connections } from '../../src/mcp/upstream/server/connections.ts'
import type { ConnectionOwner, Launch } from '../../src/mcp/upstream/upstreams.ts'
import { OperatingError } from '../../src/model/operating-error.ts'
import type { Clock } from '../../src/std/clock.ts'
import type { Random } from '../../src/std/random.ts'

export type SimulatedProcess = {
  readonly node: string
  readonly command: string
  readonly launch: Launch
  readonly connections: Connections
  isConnected: boolean
  /** Ends the process at once, as a crash or SIGKILL does. */
  readonly exit: () => void
}

export const slowStartMs = 15_000
const offer = { initialize: '{}', tools: '[]', resources: '[]', resourceTemplates: '[]', prompts: '[]' }

export class SimulatedProcesses {
  readonly alive = new Set<SimulatedProcess>()
  readonly limits = defaultLimits
  /** The session records. */
  readonly sessions = new Map<string, object>()
  readonly clients = { find: (id) => this.sessions.get(id) }
  readonly pool = { startTurns: { hurry: () => () => undefined }, forget() {} }
  readonly serverRequests = { sessionsEnded() {} }
  /** Sessions that were handed to a process, as `session>command`. */
  readonly adopted: string[] = []
  spawns = 0
  /** Makes every process keep the state of a client, so that it cannot sleep. */
  holdsState = false
  readonly #node: string
  readonly #ports: { clock: Clock; random: Random }

  constructor(node: string, ports: { clock: Clock; random: Random }) {
    this.#node = node
    this.#ports = ports
  }

  kill(): void {
    for (const process of this.alive) process.exit()
  }

  connect(launch: Launch, { onStatus }: ConnectionOwner): Connections {
    const { clock, random } = this.#ports
    const { name, link } = launch.server
    const { command } = link
    const calls = new Set<(outcome: Outcome) => void>()
    let listed = null
    let isWanted = false
    let current: SimulatedProcess | null = null
    /** The process that is ending, and what waits for that. */
    let ending: { process: SimulatedProcess; waiting: (() => void)[] } | null = null
    const report = (status, reason = '', cause = null) =>
      onStatus({ status, reason, cause, offer: listed, isolation: 'shared' })
    const endCalls = () =>
      calls.forEach((settle) => settle({ kind: 'unknown', error: new OperatingError('outcome-unknown', 'exited') }))
    const afterExit = (next: () => void) => (ending === null ? next() : void ending.waiting.push(next))

    const exit = (process: SimulatedProcess) => {
      if (!this.alive.delete(process)) return
      if (process === ending?.process) {
        const { waiting } = ending
        ending = null
        return waiting.forEach((next) => next())
      }
      current = null
      isWanted = false
      report(
        'failed',
        `server ${name} exited with code 1: ${command} gave up`,
        command === 'locked' ? 'conflict' : null,
      )
      endCalls()
    }
    const spawn = () => {
      if (!isWanted || current !== null) return
      const process = { node: this.#node, command, launch, connections, isConnected: false, exit: () => exit(process) }
      current = process
      this.alive.add(process)
      this.spawns += 1
      clock.after(command.startsWith('slow') ? slowStartMs : 1 + random.below(300), () => {
        if (current !== process) return
        if (command === 'bad' || command === 'locked' || command === `bad-${this.#node}`) return process.exit()
        if (command === 'late') clock.after(100, process.exit)
        process.isConnected = true
        listed = offer
        report('ready')
      })
    }
    const close = () => {
      isWanted = false
      if (current === null) return
      ending = { process: current, waiting: [] }
      current.isConnected = false
      if (command !== 'stubborn') clock.after(random.below(80), current.exit)
      current = null
      endCalls()
    }
    const connections: Connections = {
      open() {
        isWanted = true
        afterExit(spawn)
      },
      closeIfUnused: () => !this.holdsState && (close(), true),
      stop() {
        close()
        return new Promise((resolve) => afterExit(resolve))
      },
      call({ params }) {
        if (current?.isConnected !== true) throw new Error(`a call reached ${command}, which is not connected`)
        return new Promise((resolve) => {
          const settle = (outcome) => calls.delete(settle) && resolve(outcome)
          calls.add(settle)
          clock.after(JSON.parse(params).ms, () => settle({ kind: 'result', result: JSON.stringify({ command }) }))
        })
      },
      answerClosed: ({ method }) => (method === 'ping' ? Promise.resolve({ kind: 'result', result: '{}' }) : null),
      checkHealth: () => Promise.resolve(command === 'sick' ? 'health check failed: status 500' : null),
      adopt: (session) => void this.adopted.push(`${session}>${command}`),
    }
    return connections
  }
}

/** A call of server `s` that takes `ms`, as the arguments of `call`. */
export function simulatedCall({ ms = 0, session = null, method = 'tools/call', timeoutMs = null } = {}) {
  const origin = session && { session, isContinued: true }
  const call = { server: 's', method, params: JSON.stringify({ name: 'work', ms }), timeoutMs, origin }
  return [call, { onEvent() {}, hasCaller: true }, new AbortController().signal] as const
}
