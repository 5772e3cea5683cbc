/**
 * All frame types: 1-15 handshake, 16-39 Raft, 40-47 snapshots, 48-63 bootstrap, 64-79 calls, 80-83 client control
 * messages, 84-87 handoffs, 88-95 notifications, 96-111 gossip, 112-119 RPC, 120-127 relays. Numbers are never
 * reused.
 */
export const frameTypes = {
  'dialer-hello': 1,
  'acceptor-hello': 2,
  'dialer-proof': 3,
  welcome: 4,
  refuse: 5,

  'pre-vote-request': 16,
  'pre-vote-response': 17,
  'vote-request': 18,
  'vote-response': 19,
  'append-request': 20,
  'append-accepted': 21,
  'append-rejected': 22,
  'heartbeat-request': 23,
  'heartbeat-response': 24,
  propose: 25,
  // 26 is retired: it acknowledged a forwarded proposal.
  'propose-refused': 27,
  'read-request': 28,
  'read-response': 29,
  'read-refused': 30,
  'snapshot-installed': 31,
  'timeout-now': 32,
  'recovery-request': 33,
  'recovery-response': 34,
  watermarks: 35,
  proposals: 36,
  clock: 37,
  'history-request': 38,
  'recorded-start': 39,

  'snapshot-offer': 40,
  'snapshot-resume': 41,
  'snapshot-chunk': 42,
  'snapshot-end': 43,
  'snapshot-refuse': 44,

  'form-propose': 48,
  'form-promised': 49,
  'form-refused': 50,
  formed: 51,

  // 65 is retired: it carried a call's intermediate events in wire version 1.
  'call-start': 64,
  'call-end': 66,
  'call-cancel': 67,
  'call-event': 68,
  'call-leave': 69,
  'call-resume': 70,
  'call-behind': 71,
  'call-read': 72,
  'call-part': 73,
  'call-parts-read': 74,

  'client-word': 80,

  hand: 84,
  handed: 85,

  'mail-open': 88,
  'mail-opened': 89,
  mail: 90,
  'mail-behind': 91,
  'mail-displaced': 92,
  'mail-close': 93,

  ping: 96,
  'ping-request': 97,
  ack: 98,
  nack: 99,
  news: 100,
  'exchange-request': 101,
  'exchange-response': 102,
  'digest-request': 103,
  'digest-response': 104,
  deltas: 105,

  'rpc-request': 112,
  'rpc-result': 113,
  'rpc-error': 114,
  'rpc-cancel': 115,

  'relay-wanted': 120,
  'relay-check': 121,
  'relay-accepted': 122,
  'relay-offer': 123,
  'lane-moved': 124,
  'relay-callback': 125,
} as const

/** True for the frames that the transport handles itself. */
export function isRelayFrame(type: number): boolean {
  return type >= 120 && type < 128
}

/** True for requests and responses between the features of two nodes. */
export function isRpcFrame(type: number): boolean {
  return type >= 112 && type < 120
}

/** True for the frames that carry a large call frame in parts. */
export function isPartFrame(type: number): boolean {
  return type === frameTypes['call-part'] || type === frameTypes['call-parts-read']
}

/** True for client messages other than requests. */
export function isControlFrame(type: number): boolean {
  return type >= 80 && type < 84
}

/** True for client messages that are handed off to another node. */
export function isHandoffFrame(type: number): boolean {
  return type >= 84 && type < 88
}

/** True for server notifications that belong to no call. */
export function isNotificationFrame(type: number): boolean {
  return type >= 88 && type < 96
}

/** True for bootstrap frames, which share a lane with Raft. */
export function isBootstrapFrame(type: number): boolean {
  return type >= 48 && type < 64
}

/** True for the frames of the `bulk` lane. */
export function isSnapshotFrame(type: number): boolean {
  return type >= 40 && type < 48
}
