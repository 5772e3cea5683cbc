/**
 * undici has one time limit for the TCP connection and the TLS handshake together. But a machine that is down should be
 * given up soon, whereas one that has accepted the connection is up, and may only be busy. So this connector has two.
 */
import { buildConnector } from 'undici'
import type { Connector } from './direct-connection.ts'
import { trusting } from './trust.ts'

export type ConnectLimits = {
  /** Includes the lookup. */
  readonly connectTimeoutMs: number
  /** Asked when TCP has connected. */
  readonly handshakeTimeoutMs: () => number
}

const handshakeTimeout = 'TLS_HANDSHAKE_TIMEOUT'

export const isHandshakeTimeout = (error: unknown): boolean =>
  error instanceof Error && (error as NodeJS.ErrnoException).code === handshakeTimeout

/** `connect` must have no time limit of its own. */
export function patientConnector(connect: Connector, limits: ConnectLimits): Connector {
  return (target, done) => {
    let timer: NodeJS.Timeout | undefined
    const limit = (ms: number, what: string, code: string): void => {
      clearTimeout(timer)
      const fail = (): unknown =>
        timer === own && socket.destroy(Object.assign(new Error(`no ${what} within ${ms / 1000} s`), { code }))
      // After a stall, timers run before the poll that would deliver what has arrived.
      const own = setTimeout(() => setImmediate(fail), ms)
      timer = own
    }
    const end = (): void => {
      clearTimeout(timer)
      timer = undefined
    }
    const socket = connect(target, (...result) => {
      end()
      done(...result)
    })
    limit(limits.connectTimeoutMs, 'connection', 'UND_ERR_CONNECT_TIMEOUT')
    if (target.protocol === 'https:')
      socket.once('connect', () => limit(limits.handshakeTimeoutMs(), 'TLS handshake', handshakeTimeout))
    return socket.once('close', end)
  }
}

/** For a pool of undici that uses no proxy. */
export const patientConnectorFor = (ca: string | undefined, limits: ConnectLimits): Connector =>
  patientConnector(buildConnector({ timeout: 0, allowH2: false, ...trusting(ca) }) as Connector, limits)
