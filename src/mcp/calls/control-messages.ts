import type { JsonText } from '../../std/json-text.ts'
import type { NodeId, SessionId } from '../../model/ids.ts'
import type { ControlMessage, ControlSink } from './call.ts'
import { nodeOfServerRequest } from './server-request-ids.ts'

/** What clients of this node say goes to the node that it concerns: a question's own, or every node when none is known. */
export class ControlRouter implements ControlSink {
  readonly #options: ControlRouterOptions

  constructor(options: ControlRouterOptions) {
    this.#options = options
  }

  sendControl(session: SessionId, message: ControlMessage): void {
    const { self, here, links } = this.#options
    if (message.kind === 'cancel' || message.kind === 'notification') {
      here.sendControl(session, message)
      links.broadcastControl(session, message)
      return
    }
    const node = nodeOfServerRequest(message.serverRequestId)
    if (node === self) here.sendControl(session, message)
    else if (node !== undefined) links.sendControl(node, session, message)
  }
}

export type ControlRouterOptions = {
  readonly self: NodeId
  /** What is said to this node. */
  readonly here: ControlSink
  readonly links: ControlLinks
}

/** The other nodes. What is said while the link to one is broken arrives when there is a new one, if that is soon. */
export type ControlLinks = {
  sendControl(node: NodeId, session: SessionId, message: ControlMessage): void
  /** To each that there is a link to, or was lately. */
  broadcastControl(session: SessionId, message: ControlMessage): void
}

/** What clients of any node say to this one: a cancellation ends the calls that it means, the rest is for the upstreams. */
export class LocalControl implements ControlSink {
  readonly #options: LocalControlOptions

  constructor(options: LocalControlOptions) {
    this.#options = options
  }

  sendControl(session: SessionId, message: ControlMessage): void {
    if (message.kind !== 'cancel') return this.#options.upstreams.sendControl(session, message)
    for (const calls of this.#options.calls) calls.cancelRequest(session, message.requestId, message.params)
  }
}

export type LocalControlOptions = {
  /** Those that this node performs, those that it has others perform, and those that wait for that. */
  readonly calls: readonly CancellableCalls[]
  readonly upstreams: ControlSink
}

export type CancellableCalls = {
  cancelRequest(session: SessionId, requestId: JsonText, params: JsonText): void
}
