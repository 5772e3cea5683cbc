import type {
  Call,
  CallEvent,
  Caller,
  CallOrigin,
  CallRef,
  ControlMessage,
  Flow,
  Outcome,
} from '../../../src/mcp/calls/call.ts'
import { NotificationQueues } from '../../../src/mcp/calls/notification-queues.ts'
import { CallsLane, callsLaneDefaults } from '../../../src/mcp/forwarding/calls-lane.ts'
import type { CallsLaneOptions } from '../../../src/mcp/forwarding/calls-lane.ts'
import { PeerLinks } from '../../../src/mcp/forwarding/peer-links.ts'
import type { ServeCalls } from '../../../src/mcp/forwarding/inbound-calls.ts'
import { realClock } from '../../../src/std/clock.ts'
import { asJsonText, toJsonText } from '../../../src/std/json/json-text.ts'
import { Random } from '../../../src/std/random.ts'
import { transportDefaults, WebSocketTransport } from '../../../src/net/transport/websocket-transport.ts'
import type { WebSocketTransportOptions } from '../../../src/net/transport/websocket-transport.ts'
import type { PeerHello } from '../../../src/model/cluster/handshake.ts'
import type { CallId, NodeId, ServerName, SessionId } from '../../../src/model/ids.ts'
import type { OperatingError } from '../../../src/model/operating-error.ts'
import { peerLanes } from '../../../src/net/wire/limits.ts'
import { RecordedFlow } from '../calls/recorded-flow.ts'
import { helloOf, recordingLog, testSecret } from '../../net/transport/rig.ts'
import { waitFor } from '../../wait.ts'
import { Transit } from '../../../src/net/flow/transit.ts'

/** Test nodes linked by real sockets, which carry calls, notifications and control messages. */
export type RigNode = Awaited<ReturnType<typeof startNode>>
/** A call or resumption that a node serves until the test ends it. */
type Serving = {
  readonly call: Call
  readonly ref: CallRef | null
  readonly caller: Caller
  onEvent(event: CallEvent): void
  end(outcome: Outcome): void
}

let running: PeerLinks[] = []

export async function stopNodes(): Promise<void> {
  await Promise.all(running.map((links) => links.close()))
  running = []
}

/** Unless `serve` is given, the node's calls stay open until the test ends them. */
export async function startNode(
  id: string,
  options: {
    join?: readonly string[]
    serve?: Partial<ServeCalls>
    hello?: Partial<PeerHello>
    limits?: Partial<CallsLaneOptions>
    transport?: Partial<WebSocketTransportOptions>
  } = {},
) {
  const hello = helloOf(id, options.hello)
  const logged: { event: string; fields: Record<string, unknown> }[] = []
  const log = recordingLog(logged)
  const serving: Serving[] = []
  const hold = (call: Call, ref: CallRef | null, caller: Caller): Promise<Outcome> =>
    new Promise((end) => {
      const flow = new RecordedFlow()
      serving.push({ call, ref, caller, onEvent: (event) => caller.onEvent(event, flow), end })
    })
  const control: { session: SessionId; message: ControlMessage }[] = []
  const notificationQueues = new NotificationQueues({ epoch: hello.generation, clock: realClock })
  const limits = options.limits?.limits ?? peerLanes.calls
  const transport = new WebSocketTransport({
    listen: { host: '127.0.0.1', port: 0 },
    kind: 'peer',
    lanes: { calls: limits },
    hello: () => hello,
    secret: testSecret,
    admit: () => null,
    log,
    clock: realClock,
    random: new Random(3),
    ...transportDefaults,
    backoff: { minMs: 5, maxMs: 50 },
    heartbeatMs: 200,
    livenessMs: 2000,
    ...options.transport,
  })
  /**
   * `isShut`: the send buffer accepts nothing. `isClosing`: links are closing, but that has not been reported yet.
   * `isMute`: pings get no answer.
   */
  const valve = { isShut: false, isClosing: false, isMute: false }
  const lane = new CallsLane({
    node: hello.node,
    transport: {
      send: (...frame) => !valve.isShut && transport.send(...frame),
      probe: (...probe) => (valve.isMute ? undefined : transport.probe(...probe)),
      isOpen: (...which) => !valve.isClosing && transport.isOpen(...which),
    },
    serve: {
      call: (call, caller) => options.serve?.call?.(call, caller) ?? hold(call, null, caller),
      resume: (ref, caller) => options.serve?.resume?.(ref, caller) ?? hold(makeCall(), ref, caller),
    },
    notificationQueues,
    control: { sendControl: (session, message) => control.push({ session, message }) },
    log,
    clock: realClock,
    limits,
    ...callsLaneDefaults,
    linkWaitMs: () => 1000,
    transit: new Transit({ clock: realClock }),
    traffic: { begin: () => undefined, end: () => undefined },
    ...options.limits,
  })
  const links = new PeerLinks({ transport, calls: lane, join: options.join ?? [], log })
  const linkEvents = {
    opened: [] as PeerHello[],
    closed: [] as NodeId[],
    incompatible: [] as NodeId[],
    failed: [] as OperatingError[],
  }
  const bound = await links.open({
    gossip: { opened: () => undefined, closed: () => undefined, frame: () => undefined, gone: () => undefined },
    opened: (peer) => linkEvents.opened.push(peer),
    closed: (node) => linkEvents.closed.push(node),
    incompatible: (peer) => linkEvents.incompatible.push(peer),
    failed: (error) => linkEvents.failed.push(error),
  })
  running.push(links)
  const address = `127.0.0.1:${bound.port}`
  return {
    node: hello.node,
    address,
    transport,
    valve,
    lane,
    links,
    serving,
    control,
    notificationQueues,
    linkEvents,
    logged,
  }
}

let ids = 0

export const session = '11111111-1111-4111-8111-111111111111' as SessionId
export const origin: CallOrigin = { session, requestId: asJsonText('1'), isKept: false, isContinued: false }

export function makeCall(params: unknown = {}, given: Partial<Call> = {}): Call {
  const id = `a.1.${(ids += 1)}` as CallId
  const call = { id, server: 'files' as ServerName, method: 'tools/call', params: toJsonText(params), timeoutMs: null }
  return { ...call, origin: null, ...given }
}

export async function linked(...nodes: RigNode[]): Promise<void> {
  await waitFor('all links', () => nodes.every((a) => nodes.every((b) => a === b || a.links.reachable(b.node))))
}

export async function pair(
  limits: Partial<CallsLaneOptions> = {},
  serve?: Partial<ServeCalls>,
): Promise<[RigNode, RigNode]> {
  const b = await startNode('b', { limits, ...(serve === undefined ? {} : { serve }) })
  const a = await startNode('a', { join: [b.address], limits })
  await linked(a, b)
  return [a, b]
}

/** A caller that records its events and its outcome. */
export class RecordingCaller implements Caller {
  readonly received: string[] = []
  readonly seqs: number[] = []
  readonly promise: Promise<Outcome>
  readonly #cancelled = new AbortController()
  readonly #left = new AbortController()
  readonly cancelled = this.#cancelled.signal
  readonly left = this.#left.signal
  outcome: Outcome | null = null
  flow: Flow | null = null

  constructor(begin: (caller: RecordingCaller) => Promise<Outcome>) {
    this.promise = begin(this).then((outcome) => (this.outcome = outcome))
  }

  onEvent({ seq, message }: CallEvent, flow: Flow): void {
    this.flow = flow
    this.seqs.push(seq)
    this.received.push(message)
  }

  cancel(): void {
    this.#cancelled.abort()
  }

  leave(): void {
    this.#left.abort()
  }
}

export type ForwardedCall = RecordingCaller & { readonly call: Call }

export function forward(from: RigNode, to: RigNode, call = makeCall()): ForwardedCall {
  return Object.assign(new RecordingCaller((caller) => from.lane.calls.call(to.node, call, caller)), { call })
}

export function resume(from: RigNode, to: RigNode, id: CallId, after = 0): RecordingCaller {
  return new RecordingCaller((caller) => from.lane.calls.resume(to.node, { id, session, after }, caller))
}

export const result = (text: string): Outcome => ({ kind: 'result', result: asJsonText(text) })
export const progress = (seq: number): CallEvent => ({ seq, message: asJsonText(`{"progress":${seq}}`) })
