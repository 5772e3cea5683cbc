import { closeSync, openSync, readSync } from 'node:fs'

/**
 * Counts the connections that the kernel refused inside a network namespace. They never reach the node, so the kernel's
 * counters are the only sign of them.
 */
export class FailedConnections {
  readonly #descriptor: number
  #before = { unrouted: 0, unanswered: 0 }

  /** `pid` is a process in the namespace. The counters stay readable after it has ended. Throws if it already has. */
  constructor(pid: number) {
    this.#descriptor = openSync(`/proc/${pid}/net/snmp`, 'r')
  }

  /** Which kinds occurred since the last call: an address without a route, or a port without a listener. */
  take(): { readonly isUnrouted: boolean; readonly isUnanswered: boolean } {
    const lines = buffer.toString('latin1', 0, readSync(this.#descriptor, buffer, 0, buffer.length, 0)).split('\n')
    const counter = (group: string, name: string): number => {
      const [names = [], values = []] = lines.filter((line) => line.startsWith(group)).map((line) => line.split(' '))
      return Number(values[names.indexOf(name)] ?? 0)
    }
    const before = this.#before
    const now = (this.#before = {
      unrouted: counter('Ip:', 'OutNoRoutes'),
      unanswered: counter('Tcp:', 'AttemptFails'),
    })
    return { isUnrouted: now.unrouted > before.unrouted, isUnanswered: now.unanswered > before.unanswered }
  }

  close(): void {
    closeSync(this.#descriptor)
  }
}

const buffer = Buffer.allocUnsafe(4096)
