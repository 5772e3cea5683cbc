/** Wires the OpenAPI documents of HTTP APIs. Their code is loaded when the first one appears. */
import type { ApiDocuments } from '../../features/servers/apis/documents.ts'
import { serverUploadDocument } from '../../features/servers/apis/operations.ts'
import { apisState, tablesGroup } from '../../features/servers/apis/state.ts'
import type { ServerFeatures } from '../../features/servers/local-servers.ts'
import { ReconcileLoop } from '../../state/reconcile-loop.ts'
import type { Parts } from '../parts.ts'

const cleanupIntervalMs = 600_000

export function wireApiDocuments(
  parts: Parts<'blobs' | 'cluster' | 'consensus' | 'isLeader' | 'operations' | 'servers' | 'storedCredentials'>,
): ServerFeatures['documents'] {
  const { blobs, consensus, servers } = parts
  const state = parts.cluster.module(apisState)
  let loading: Promise<ApiDocuments> | undefined
  const load = (): Promise<ApiDocuments> =>
    (loading ??= import('../../features/servers/apis/documents.ts').then(
      (loaded) =>
        new loaded.ApiDocuments({
          state,
          blobs,
          registry: servers.registry,
          sealer: consensus.sealer,
          withSecrets: (server) => parts.storedCredentials.named.resolve(server),
        }),
    ))
  const changed = blobs.register({
    referenced: { get: (key) => state.tables.blobs.get(key)?.bytes, keys: () => state.tables.blobs.keys() },
    ownsGroup: (group) => group === tablesGroup,
    mayBeCommitted: () => false,
    graceMs: 5000,
  })
  const cleanLater = (): void => {
    if (state.tables.blobs.size > 0) cleanup.trigger(cleanupIntervalMs)
  }
  const cleanup = new ReconcileLoop(async () => {
    if (parts.isLeader()) await (await load()).discardUnused()
    cleanLater()
  }, parts)
  parts.stops.add('api-documents', () => cleanup.stop())
  state.watch(({ keys }) => {
    changed(keys.blobs)
    cleanLater()
  })
  cleanLater()
  parts.operations.register(serverUploadDocument, async ({ document }) => (await load()).upload(document))
  return {
    prepare: async (...entry) => (await load()).prepare(...entry),
    changedPins: async (...change) => (await load()).changedPins(...change),
    open: async (server, restartedAt) => (await load()).open(server, restartedAt),
    tableOf: async (digest) => (await load()).tableOf(digest),
    warningsOf: async (policy) => (await load()).warningsOf(policy),
  }
}
