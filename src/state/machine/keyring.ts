import { defineModule, table } from './module.ts'

/** The data key that encrypts replicated secrets, wrapped once per cluster secret and keyed by that secret's id. */
export const keyringState = defineModule({
  name: 'keyring',
  level: 2,
  tables: { wrapped: table<string>(), rotation: table<Rotation>(), progress: table<RotationProgress>() },
  commands: {
    /** The first proposal wins when several nodes create a key at once. */
    create({ tables }, { secretId, wrapped }: WrappedKey): void {
      if (tables.wrapped.size === 0) tables.wrapped.set(secretId, wrapped)
    },
    /** False if `from` is not the cluster's secret. Repeating a rotation keeps its progress. */
    beginRotation({ tables, index }, { from, key, force }: { from: string; key: WrappedKey; force: boolean }): boolean {
      const latest = tables.rotation.get('latest')
      if (latest?.to === key.secretId) {
        tables.rotation.set('latest', { ...latest, force })
        return true
      }
      if (!tables.wrapped.has(from)) return false
      tables.wrapped.set(key.secretId, key.wrapped)
      tables.rotation.set('latest', { index, from, to: key.secretId, force, completedAt: null })
      tables.progress.clear()
      return true
    },
    acknowledge({ tables }, { index, node, state }: { index: number; node: string; state: RotationProgress }): void {
      if (tables.rotation.get('latest')?.index === index) tables.progress.set(node, state)
    },
    /** Names its rotation, so that a delayed proposal cannot delete the key that a later rotation needs. */
    completeRotation({ tables, time }, index: number): void {
      const latest = tables.rotation.get('latest')
      if (latest?.index !== index || latest.completedAt !== null) return
      for (const id of tables.wrapped.keys()) if (id !== latest.to) tables.wrapped.delete(id)
      tables.rotation.set('latest', { ...latest, completedAt: time })
    },
  },
  onRestore({ tables }) {
    tables.rotation.clear()
    tables.progress.clear()
  },
})

export function isKeyringRow(row: { readonly table: string }): boolean {
  return row.table === 'keyring.wrapped'
}

/** The fingerprints of the cluster secrets that open a snapshot with these rows. */
export function secretIdsOf(rows: readonly { readonly table: string; readonly key: string }[]): string[] {
  return rows.filter(isKeyringRow).map(({ key }) => key)
}

export type WrappedKey = { readonly secretId: string; readonly wrapped: string }

/** A change of the cluster secret, identified by the log index of its start. `from` and `to` are secret ids. */
export type Rotation = {
  readonly index: number
  readonly from: string
  readonly to: string
  readonly force: boolean
  readonly completedAt: number | null
}

/** A node has stored the new secret (`installed`), or has also dropped the old one (`current`). */
type RotationProgress = 'installed' | 'current'
