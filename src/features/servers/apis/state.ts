/** The replicated records of compiled OpenAPI documents. The operation tables themselves are blobs. */
import { levelOf } from '../../../model/cluster/feature-level.ts'
import type { ServerPolicy } from '../../../model/server/server-policy.ts'
import { defineModule, table, type ReadonlyTable } from '../../../state/machine/module.ts'

export const tablesGroup = 'apis'
export const tablesMax = 1000

/** `reads` names the GET operations, which every node's router must know. `at` is when it was last stored. */
export type TableRecord = { readonly bytes: number; readonly reads: readonly string[]; readonly at: number }

/** The table of a server from a node's file, whose entry cannot hold it. A later restart reads the document again. */
type SourceRecord = { readonly digest: string; readonly restartedAt: number; readonly at: number }

type Stored = Omit<TableRecord, 'at'> & {
  readonly digest: string
  readonly source: { readonly key: string; readonly restartedAt: number } | null
}

type Unused = Readonly<Record<'blobs' | 'sources', readonly string[]>> & { readonly before: number }

export const blobKeyOf = (digest: string): string => `${tablesGroup}/${digest}`
export const sourceKeyOf = ({ name, api }: ServerPolicy): string => `${name}/${api?.openapi}`

export function digestOf(policy: ServerPolicy, sources: ReadonlyTable<SourceRecord>): string | undefined {
  return policy.api?.digest ?? (policy.api?.openapi ? sources.get(sourceKeyOf(policy))?.digest : undefined)
}

export const apisState = defineModule({
  name: 'apis',
  level: levelOf.httpApis,
  tables: { blobs: table<TableRecord>(), sources: table<SourceRecord>() },
  commands: {
    /**
     * Returns the digest to serve, or null if there is no capacity. Of nodes that read one source, the first decides.
     */
    store({ tables, time }, { digest, source, bytes, reads }: Stored): string | null {
      const earlier = source && tables.sources.get(source.key)
      if (source && earlier && earlier.restartedAt >= source.restartedAt) return earlier.digest
      if (!tables.blobs.has(blobKeyOf(digest)) && tables.blobs.size >= tablesMax) return null
      if (source && !earlier && tables.sources.size >= tablesMax) return null
      tables.blobs.set(blobKeyOf(digest), { bytes, reads, at: time })
      if (source) tables.sources.set(source.key, { digest, restartedAt: source.restartedAt, at: time })
      return digest
    },
    /** Spares what has been stored again since `before`. */
    discard({ tables }, unused: Unused): null {
      for (const name of ['blobs', 'sources'] as const)
        for (const key of unused[name])
          if ((tables[name].get(key)?.at ?? Infinity) < unused.before) tables[name].delete(key)
      return null
    },
  },
})
