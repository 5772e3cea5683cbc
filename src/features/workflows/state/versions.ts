/** The history of a workflow. It changes in the same entry as the workflow, and is deleted with it. */
import type { Context, Version, Workflow, WorkflowTables } from './records.ts'

export type HistoryChange = {
  readonly by: string | null
  /** How many earlier versions stay. The proposer decides, because a command may not read the use of memory. */
  readonly keep: number
  /** Since feature level 8. */
  readonly declaresPause?: boolean
}

type StoredVersion = Version & { readonly text: string }

const versionKey = (name: string, version: number): string => `${name}/${String(version).padStart(10, '0')}`

/** Oldest first. The last one is current. */
export function versionsOf(tables: WorkflowTables, name: string): StoredVersion[] {
  const workflow = tables.workflows.get(name)
  if (workflow === undefined) return []
  const { version, digest, updatedAt: at } = workflow
  const earlier = tables.versions
    .values({ prefix: `${name}/` })
    .filter((each): each is StoredVersion => each.text !== undefined)
  const current = tables.versions.get(versionKey(name, version))
  return [...earlier, { version, digest, at, by: null, ...current, text: tables.definitions.get(digest) ?? '{}' }]
}

/** Call it before `next` replaces the stored workflow. */
export function recordVersion({ tables }: Context, next: Workflow, { by, keep }: HistoryChange): void {
  const { name, version, digest, updatedAt: at } = next
  const replaced = versionsOf(tables, name).at(-1)
  if (replaced !== undefined) tables.versions.set(versionKey(name, replaced.version), replaced)
  for (const key of tables.versions.keys({ prefix: `${name}/`, reverse: true }).slice(keep)) tables.versions.delete(key)
  tables.versions.set(versionKey(name, version), { version, digest, at, by })
}

/** An apply that changes only `schedule.paused` makes no new version, so it changes the record of the current one. */
export function recordDeclaredPause({ tables }: Context, current: Workflow, change: HistoryChange | undefined): void {
  if (change?.declaresPause === undefined) return
  const { name, version, digest, updatedAt: at } = current
  const key = versionKey(name, version)
  const by = tables.versions.get(key)?.by ?? null
  tables.versions.set(key, { version, digest, at, by, declaresPause: change.declaresPause })
}
