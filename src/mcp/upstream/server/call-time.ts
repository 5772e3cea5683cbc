/**
 * Works out a call's timeout. The caller's own comes first, then the tool's, then the server's. Progress from the
 * server can extend a configured timeout, up to `timeoutMaxMs`.
 */
import type { ConfiguredServer } from '../../../model/server/configured-server.ts'
import type { Call } from '../../calls/call.ts'
import { toolNameOf } from '../../routing/demand.ts'
import type { CallTime } from '../connection/pending-request.ts'

/** The timeout of a call in ms. `tasks/result` gets the maximum, because it blocks until the task ends. */
export function timeOf(call: TimedCall, server: ServerTimes): number {
  return (
    call.timeoutMs ??
    (call.method === 'tasks/result' ? server.timeoutMaxMs : (toolTimeoutOf(call, server) ?? server.timeoutMs))
  )
}

function toolTimeoutOf(call: TimedCall, { tools }: ServerTimes): number | null {
  // The loop body runs at most once. It spares servers without tool settings a scan of the params.
  for (const _ in tools) return tools[toolNameOf(call) ?? '']?.timeoutMs ?? null
  return null
}

type TimedCall = Pick<Call, 'method' | 'params' | 'timeoutMs'>

type ServerTimes = Pick<ConfiguredServer, 'timeoutMs' | 'timeoutMaxMs' | 'tools' | 'asksForProgress'>

/** The remaining time of a call. Progress cannot extend a call that has an explicit timeout. */
export function callTime(call: TimedCall, server: ServerTimes, leftMs: number): CallTime {
  const timeoutMs = timeOf(call, server)
  const extensionMs = call.timeoutMs === null ? Math.max(0, server.timeoutMaxMs - timeoutMs) : 0
  const left = Math.max(0, leftMs)
  const unfinishedMs = call.timeoutMs === null ? timeoutMs : (toolTimeoutOf(call, server) ?? server.timeoutMs)
  const time = { leftMs: left, timeoutMs, leftMaxMs: left + extensionMs, overrunMs: server.timeoutMaxMs, unfinishedMs }
  return server.asksForProgress === true && extensionMs > 0 ? Object.assign(time, { asksForProgress: true }) : time
}
