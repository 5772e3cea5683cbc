import type { ControlSink, Peers } from '../calls/call.ts'
import type { CancellableCalls, ControlLinks } from '../calls/control-messages.ts'
import type { NotificationQueues } from '../calls/notification-queues.ts'
import { NotificationRouter } from '../calls/notification-router.ts'
import type { Log } from '../../std/log/log.ts'
import { unreachable } from '../../std/assert.ts'
import type { Clock } from '../../std/clock.ts'
import { LogThrottle } from '../../std/log-throttle.ts'
import type { NodeId } from '../../model/ids.ts'
import type { OperatingError } from '../../model/operating-error.ts'
import { decodeCallMessage, frameBytes, type CallFrame } from './call-codec.ts'
import {
  frameTypes,
  isHandoffFrame,
  isNotificationFrame,
  isPartFrame,
  isRpcFrame,
  isControlFrame,
} from '../../net/wire/frame-types.ts'
import { decodeHandoffMessage } from './handoff-codec.ts'
import type { LaneLimits } from '../../net/wire/limits.ts'
import { decodeQueueMessage } from './notification-codec.ts'
import { decodeControlMessage } from './control-codec.ts'
import type { Transport } from '../../net/transport/transport.ts'
import { OutboundCalls } from './outbound-calls.ts'
import type { CallLimits } from './in-flight-calls.ts'
import { PeerHandoffs, type LinkedHandoffs } from './handoffs.ts'
import { LinkWaits } from './link-waits.ts'
import { LaneSender } from '../../net/peers/lane-sender.ts'
import { PeerRpc } from '../../net/peers/rpc.ts'
import { PeerNotifications } from './peer-notifications.ts'
import { InboundCalls } from './inbound-calls.ts'
import type { ServeCalls } from './inbound-calls.ts'
import { CallSender } from './call-sender.ts'
import { decodePartMessage } from './part-codec.ts'
import { PartReceiver, type PartSenderOptions } from './parts.ts'
import { ResponsivenessTracker, type ResponsivenessTrackerOptions } from './responsiveness-tracker.ts'

/**
 * A lane is one of the connections between two nodes. This class assembles the `calls` lane: outbound and inbound
 * calls, control messages, handoffs, notification queues and RPCs. It decodes each incoming frame and passes it to the
 * component that handles it.
 */
export class CallsLane {
  /** Serves the sessions whose stream is on this node. */
  readonly notifications: NotificationRouter
  readonly rpc: PeerRpc
  readonly responsiveness: ResponsivenessTracker
  readonly #options: CallsLaneOptions
  readonly #outbound: OutboundCalls
  readonly #inbound: InboundCalls
  readonly #peerNotifications: PeerNotifications
  readonly #handoffs: PeerHandoffs
  readonly #linkWaits: LinkWaits
  readonly #sender: LaneSender
  readonly #callSender: CallSender
  readonly #partReceivers = new Map<NodeId, PartReceiver>()
  readonly #unreadable: LogThrottle
  readonly #counters = { framesIgnored: 0, framesMalformed: 0 }

  constructor(options: CallsLaneOptions) {
    this.#options = options
    this.#unreadable = new LogThrottle(options.clock)
    const { node, notificationQueues, expectsLink, rpcLinkWaitMs = 1000 } = options
    this.#sender = new LaneSender(options)
    const sender = this.#sender
    this.#callSender = new CallSender({ ...options, sender })
    this.responsiveness = new ResponsivenessTracker(options)
    this.#outbound = new OutboundCalls({ ...options, sender: this.#callSender, responsiveness: this.responsiveness })
    this.#inbound = new InboundCalls({ ...options, sender: this.#callSender })
    this.#peerNotifications = new PeerNotifications({ ...options, sender, notifications: () => this.notifications })
    this.#linkWaits = new LinkWaits(options)
    this.#handoffs = new PeerHandoffs({ sender, linkWaits: this.#linkWaits, clock: options.clock })
    this.rpc = new PeerRpc({
      ...options,
      sender,
      requested: (peer) => this.responsiveness.expectAnswer(peer),
      awaitLink: (peer, limitMs, cancelled) => {
        if (peer === node || sender.isOpen(peer) || !expectsLink?.(peer)) return null
        const waitMs = Math.min(limitMs, rpcLinkWaitMs)
        return this.#linkWaits.wait(peer, { cancelled, left: null }, () => (expectsLink(peer) ? waitMs : 0))
      },
    })
    this.notifications = new NotificationRouter({ self: node, notificationQueues, links: this.#peerNotifications })
  }

  get calls(): Peers & CancellableCalls & Pick<OutboundCalls, 'takeCounts'> {
    return this.#outbound
  }

  get control(): ControlLinks {
    return this.#peerNotifications
  }

  get handoffs(): LinkedHandoffs {
    return this.#handoffs
  }

  get counters(): CallsLaneCounters {
    const { eventsDropped, peersBehind } = this.#inbound.counters
    const notification = this.#peerNotifications.counters
    return { ...this.#counters, eventsDropped, ...notification, peersBehind: peersBehind + notification.peersBehind }
  }

  /** `generation` is that of the peer's process. */
  peerOpened(peer: NodeId, generation: number): void {
    this.#outbound.peerOpened(peer)
    this.responsiveness.peerOpened(peer)
    this.#linkWaits.opened(peer)
    this.#peerNotifications.peerOpened(peer, generation)
  }

  /** The lane has closed, which ends every pending exchange with the peer in both directions. */
  peerClosed(peer: NodeId): void {
    this.#sender.closed(peer)
    this.#callSender.closed(peer)
    this.#partReceivers.delete(peer)
    this.#outbound.peerClosed(peer)
    this.responsiveness.peerClosed(peer)
    this.#inbound.peerClosed(peer)
    this.#peerNotifications.peerClosed(peer)
    this.#handoffs.peerClosed(peer)
    this.rpc.peerClosed(peer)
  }

  /** Ends all waits for links. */
  stop(): void {
    this.#outbound.stop()
    this.responsiveness.stop()
    this.#linkWaits.stop()
    this.rpc.stop()
  }

  /** Ends the calls that this node executes for peers with an unknown outcome. */
  abandonServed(why: OperatingError): void {
    this.#inbound.abandon(why)
  }

  /** Handles one frame from the peer. */
  receive(peer: NodeId, type: number, payload: Uint8Array): void {
    this.responsiveness.heard(peer)
    if (isControlFrame(type)) {
      const message = decodeControlMessage(type, payload)
      if ('malformed' in message) this.#malformed(peer, message.malformed)
      else this.#peerNotifications.receiveControl(message)
    } else if (isNotificationFrame(type)) {
      const notification = decodeQueueMessage(type, payload)
      if ('malformed' in notification) this.#malformed(peer, notification.malformed)
      else this.#peerNotifications.receiveNotification(peer, notification)
    } else if (isHandoffFrame(type)) {
      const message = decodeHandoffMessage(type, payload)
      if ('malformed' in message) this.#malformed(peer, message.malformed)
      else this.#handoffs.receive(peer, message)
    } else if (isRpcFrame(type)) {
      if (!this.rpc.receive(peer, type, payload)) this.#malformed(peer, `frame type ${type}: bad fields`)
    } else if (isPartFrame(type)) this.#receivePart(peer, type, payload)
    else this.#receiveCall(peer, { type, payload })
  }

  #receivePart(peer: NodeId, type: number, payload: Uint8Array): void {
    const message = decodePartMessage(type, payload)
    if ('malformed' in message) return this.#malformed(peer, message.malformed)
    if (message.kind === 'call-parts-read') return this.#callSender.acknowledged(peer, message.bytes)
    const receiver = this.#partReceivers.get(peer) ?? new PartReceiver((frame) => this.#sender.send(peer, frame))
    this.#partReceivers.set(peer, receiver)
    const frame = receiver.receive(message)
    if (frame === 'misfit') this.#malformed(peer, `part of transfer ${message.transfer} does not fit`)
    else if (frame !== null) this.#receiveCall(peer, frame)
  }

  #receiveCall(peer: NodeId, frame: CallFrame): void {
    const { type, payload, attachments } = frame
    const message = decodeCallMessage(type, payload, attachments)
    if ('malformed' in message) {
      this.#malformed(peer, message.malformed)
      const { id } = message
      if (id === null) return
      if (type === frameTypes['call-start']) this.#inbound.refuseUnreadable(peer, id, 'rejected')
      if (type === frameTypes['call-resume']) this.#inbound.refuseUnreadable(peer, id, 'unknown')
      if (type === frameTypes['call-end']) this.#outbound.endUnreadable(peer, id)
      return
    }
    switch (message.kind) {
      case 'call-start':
        return this.#count(this.#inbound.start(peer, message.call, frameBytes(frame)))
      case 'call-resume':
        return this.#count(this.#inbound.resume(peer, message, payload.length))
      case 'call-cancel':
        return this.#count(this.#inbound.cancel(peer, message.id, message.params))
      case 'call-read':
        return this.#count(this.#inbound.read(peer, message.id, message.chars))
      case 'call-leave':
        return this.#count(this.#inbound.leave(peer, message.id))
      case 'call-event':
      case 'call-end':
        return this.#count(this.#outbound.receive(peer, message))
      case 'call-behind':
        // The caller is gone and will not resume, so let the peer release the call.
        if (!this.#outbound.receive(peer, message)) this.#callSender.send(peer, { kind: 'call-leave', id: message.id })
        return
      default:
        return unreachable(message)
    }
  }

  #count(isKnown: boolean): void {
    if (!isKnown) this.#counters.framesIgnored += 1
  }

  #malformed(peer: NodeId, why: string): void {
    this.#counters.framesMalformed += 1
    const count = this.#unreadable.count()
    if (count !== null) this.#options.log.warn('call-frame-malformed', { peer, why, count })
  }
}

export type CallsLaneOptions = CallLimits &
  PartSenderOptions &
  Pick<ResponsivenessTrackerOptions, 'measured' | 'isFar'> & {
    /** This node's id. */
    readonly node: NodeId
    readonly transport: Pick<Transport, 'send' | 'isOpen' | 'probe'>
    /** Whether a link to the peer may open soon. Only then does an RPC wait for it, so a dead peer delays nobody. */
    readonly expectsLink?: (peer: NodeId) => boolean
    /** The longest such wait. Default: 1 s. */
    readonly rpcLinkWaitMs?: number
    readonly serve: ServeCalls
    /** This node's queues. */
    readonly notificationQueues: Pick<NotificationQueues, 'open'>
    /** Receives the control messages that peers send to this node. */
    readonly control: ControlSink
    readonly log: Log
    readonly clock: Clock
    /** The limits of the `calls` lane, from `net/wire/limits.ts`. */
    readonly limits: LaneLimits
    /**
     * Maximum bytes queued for one peer beyond the socket's buffer. A result that does not fit becomes `unknown`.
     * Frames that can be requested again may use only half of it.
     */
    readonly outboxBytesMax: number
    /** How long a resumable call waits for the link to its executing node. */
    readonly linkWaitMs: (node: NodeId) => number
  }

const MiB = 1024 * 1024

export const callsLaneDefaults = {
  callsPerPeerMax: 1024,
  callBytesPerPeerMax: 64 * MiB,
  outboxBytesMax: 64 * MiB,
} as const

/** Counters since the node started. */
export type CallsLaneCounters = {
  /** Frames for calls that nobody waits for, such as after a cancellation. */
  readonly framesIgnored: number
  readonly framesMalformed: number
  /** Events that were too large for a frame, or found no capacity and could not be resumed. */
  readonly eventsDropped: number
  /** Notifications that were too large for a frame. */
  readonly notificationsDropped: number
  /** Control messages that were too large, found no capacity, or whose peer did not reconnect in time. */
  readonly controlMessagesDropped: number
  /** How often a peer had to resume because it consumed events or notifications too slowly. */
  readonly peersBehind: number
}
