/**
 * A subscription of the MCP Events extension is a call that never ends. Code that waits for calls, limits them or
 * measures them must therefore leave it out, and recognizes it here.
 */
import { eventMethods } from '../protocol/events.ts'
import type { Call, CallListener, Outcome } from './call.ts'

/** The limit of one replica. */
export const eventStreamsMax = 1024

/** The extension exists only for stateless clients. A session's request of that name is an ordinary call. */
export function isEventStream(call: Pick<Call, 'method' | 'client'> | undefined): boolean {
  return call?.method === eventMethods.stream && call.client !== undefined
}

/** Counts a stream as a call of `owner` until its first message. From then on, it is a subscription. */
export function openStream(
  owner: { during(work: () => Promise<void>): Promise<void> },
  listener: CallListener,
  send: (listener: CallListener) => Promise<Outcome>,
): Promise<Outcome> {
  const opened = Promise.withResolvers<void>()
  void owner.during(() => opened.promise)
  const onEvent: CallListener['onEvent'] = (message, flow) => {
    opened.resolve()
    listener.onEvent(message, flow)
  }
  return send({ onEvent, hasCaller: true }).finally(() => opened.resolve())
}
