import type { SessionRecord } from '../../model/client-session.ts'
import type { Replica } from '../../model/server/replica.ts'
import type { Malformed } from '../../state/machine/command-codec.ts'
import { idempotencyRecords } from '../../state/machine/idempotency-cache.ts'
import { SnapshotCodec } from '../../state/machine/snapshot-codec.ts'
import type { MachineImage } from '../../state/machine/snapshot-codec.ts'
import { runSteps } from '../../state/machine/steps.ts'
import { kvRecords } from '../kv/state/codec.ts'
import type { KvEntry } from '../kv/state/codec.ts'
import { drainRecords, memberRecords } from '../cluster/membership/state/member-codec.ts'
import type { MemberLists } from '../cluster/membership/state/members.ts'
import { tokenRecords } from '../cluster/membership/state/token-codec.ts'
import type { JoinToken } from '../cluster/membership/state/token-codec.ts'
import { replicaRecords } from '../servers/registry/state/replica-codec.ts'
import { sessionRecords } from '../clients/sessions/state/codec.ts'

/** The records of feature level 1. Sessions are in order of last use, the others in order of creation. */
export type FeatureLists = MemberLists & {
  readonly kv: readonly KvEntry[]
  readonly replicas: readonly Replica[]
  readonly tokens: readonly JoinToken[]
  readonly sessions: readonly SessionRecord[]
}

export type StateImage = MachineImage & FeatureLists

export const snapshotCodec = new SnapshotCodec<FeatureLists>({
  kv: kvRecords,
  members: memberRecords,
  replicas: replicaRecords,
  answers: idempotencyRecords,
  tokens: tokenRecords,
  drains: drainRecords,
  sessions: sessionRecords,
})

export const encodeSnapshot = snapshotCodec.encode.bind(snapshotCodec)

export function decodeSnapshot(bytes: Uint8Array): StateImage | Malformed {
  return runSteps(snapshotCodec.decoding(bytes))
}
