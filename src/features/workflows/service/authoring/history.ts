/** Shows the versions of a workflow, and decides how many of them are kept. */
import { nameOf } from '../../../../model/identity/caller.ts'
import { OperatingError } from '../../../../model/operating-error.ts'
import type { RequestContext } from '../../../../model/identity/principal.ts'
import { largerHeap } from '../../../../model/cluster/stored-limits.ts'
import { heapBytes } from '../../../../std/heap/heap-bytes.ts'
import { isObject } from '../../../../std/is-object.ts'
import { jsonIdentity } from '../../../../std/json/json-identity.ts'
import { printDefinition } from '../../definition/print.ts'
import type { RuntimeOptions } from '../../runtime/options.ts'
import type { WorkflowRuntime } from '../runtime.ts'
import { limits } from '../../base/limits.ts'
import type { Version, Workflow } from '../../state/records.ts'
import { versionsOf, type HistoryChange } from '../../state/versions.ts'
import { mebibytes } from '../../../../std/text/bytes.ts'
import type { VersionView } from './operations.ts'

/**
 * Decides how many earlier versions to keep. A full history never refuses an apply: the workflow that is applied loses
 * its oldest versions instead.
 */
export function planHistory(
  { state, storedLimits }: Pick<RuntimeOptions, 'state' | 'storedLimits'>,
  { name, digest, isPaused = false }: Pick<Workflow, 'name' | 'digest'> & { readonly isPaused: boolean | undefined },
  caller: RequestContext,
): { history: HistoryChange; historyWarnings: string[] } {
  const { bytes } = state.tables.versions.usage
  const limit = storedLimits('workflows') / 4
  const applied = { by: nameOf(caller), declaresPause: isPaused }
  const earlierMax = limits.versions - 1
  const newestFirst = versionsOf(state.tables, name).slice(-earlierMax).toReversed()
  let used = bytes.used - bytes.heldBy(name)
  for (const [keep, { text }] of newestFirst.entries()) {
    used += heapBytes(text)
    if (used <= limit) continue
    const warning = `only ${keep} earlier versions are kept, because the histories of all workflows fill ${mebibytes(limit)}; delete a workflow, or ${largerHeap}`
    return { history: { ...applied, keep }, historyWarnings: newestFirst[0]?.digest === digest ? [] : [warning] }
  }
  return { history: { ...applied, keep: earlierMax }, historyWarnings: [] }
}

export async function historyOf({ tables, definitions, pacer }: WorkflowRuntime, name: string): Promise<VersionView[]> {
  const current = definitions.find(name).version
  const views: VersionView[] = []
  let previous: Parts | undefined
  for (const { text, declaresPause: _declaresPause, ...version } of versionsOf(tables, name)) {
    const parts = await pacer.run(() => partsOf(text))
    views.push({ ...version, current: version.version === current, changed: changesBetween(previous ?? parts, parts) })
    previous = parts
  }
  return views
}

/** Without `wanted`, the version before the current one. */
export function readVersion(
  { tables, definitions }: WorkflowRuntime,
  name: string,
  wanted: number | undefined,
): { version: number; yaml: string; hasWebhook: boolean; scheduleWarnings: string[] } {
  const current = definitions.find(name).version
  const versions = versionsOf(tables, name)
  const found = versions.find(({ version }) => version === (wanted ?? current - 1))
  if (found !== undefined) {
    const definition = JSON.parse(found.text) as Record<string, unknown>
    const { schedule } = definition
    if (found.declaresPause && isObject(schedule)) definition.schedule = { ...schedule, paused: true }
    const isPaused = tables.schedules.get(name)?.isPaused === true
    return {
      version: found.version,
      yaml: printDefinition(definition),
      hasWebhook: 'webhook' in definition,
      scheduleWarnings: schedule === undefined ? [] : pauseWarnings(name, found, schedule, isPaused),
    }
  }
  const missing = wanted === undefined ? 'earlier version' : `version ${wanted}`
  const kept = versions.map(({ version }) => version).join(', ')
  throw new OperatingError('not-found', `workflow "${name}" has no ${missing}; its history holds ${kept}`)
}

/** What a rollback to this version means for the schedule, if that is not what its definition suggests. */
function pauseWarnings(
  name: string,
  { version, declaresPause }: Version,
  schedule: unknown,
  isPaused: boolean,
): string[] {
  const resume = `to start it, run "quorate workflow resume ${name}"`
  if (declaresPause) return [`version ${version} has schedule.paused, so the schedule does not fire; ${resume}`]
  if (isPaused) return [`the schedule stays paused; ${resume}`]
  if (declaresPause === false || !isObject(schedule)) return []
  return [
    `the schedule will fire, and the history does not record whether version ${version} had schedule.paused; if it had, run "quorate workflow pause ${name}"`,
  ]
}

/** The identity of each step and of each other key of a definition, by a path such as `steps.upload`. */
type Parts = ReadonlyMap<string, string>

function partsOf(text: string): Parts {
  const entries = Object.entries(JSON.parse(text) as Record<string, unknown>).flatMap(([key, value]) =>
    (key === 'steps' || key === 'finally') && isObject(value)
      ? Object.entries(value).map(([name, step]) => ({ path: `${key}.${name}`, value: step }))
      : [{ path: key, value }],
  )
  return new Map(entries.map(({ path, value }) => [path, jsonIdentity(value, () => undefined)]))
}

function changesBetween(before: Parts, after: Parts): string[] {
  return [...new Set([...after.keys(), ...before.keys()])].filter((path) => before.get(path) !== after.get(path))
}
