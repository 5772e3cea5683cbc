import { AnswerStore } from '../../features/clients/idempotency/answer-store.ts'
import { Deduplicator } from '../../features/clients/idempotency/deduplicator.ts'
import { callKeysState } from '../../features/clients/idempotency/state.ts'
import { RunOnceClaims } from '../../features/clients/run-once/claims.ts'
import type { Router } from '../../mcp/routing/router.ts'
import type { Parts } from '../parts.ts'

/** Wires the deduplication of calls by idempotency key. */
export function wireDeduplicator(
  parts: Parts<'blobs' | 'cluster' | 'consensus' | 'nextCallId' | 'traffic' | 'servers' | 'peers' | 'storedLimits'>,
  router: Router,
): Deduplicator {
  const { config, node, cluster, peers, servers, traffic, nextCallId, stops, clock, log } = parts
  const { rpc } = peers
  const ttlMs = config.orchestration.idempotencyTtlMs
  const state = cluster.module(callKeysState)
  const { sealer } = parts.consensus
  const stopped = new AbortController()
  stops.add('keyed-calls', () => stopped.abort())
  return new Deduplicator({
    node,
    state,
    answers: new AnswerStore({ node, rpc, blobs: parts.blobs, state, sealer, log }),
    claims: new RunOnceClaims({
      during: (work) => traffic.during(work),
      stopped: stopped.signal,
      clock,
      random: parts.random,
      log,
    }),
    rpc,
    resumableCalls: servers.resumableCalls,
    policyOf: (server) => router.of(server).policy,
    nextCallId,
    ttlMs,
    storedLimits: parts.storedLimits,
    stopped: stopped.signal,
    clock,
  })
}
