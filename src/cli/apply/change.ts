/** One entry of the plan, as `--json` prints it. */
import { changedPaths, valueAt } from '../../features/servers/rollout/core/differences.ts'
import type { UpdatePlan } from '../../features/servers/rollout/operations.ts'
import { sectionRules, settingsIn } from '../../features/settings/core/sections.ts'
import { objectOfSetting, type ManagedObject } from '../../model/cluster/managed.ts'
import type { SettingSection } from '../../model/cluster/settings.ts'
import { affectedText, type SettingChange } from '../printers/setting-changes.ts'
import type { Sections } from './steps.ts'

export type Change = ManagedObject & {
  readonly action: 'add' | 'change' | 'remove' | 'reorder'
  readonly keys: readonly KeyChange[]
  /** Who may reach the object, or holds the role, in words. */
  readonly affects: string | null
  readonly notes: readonly string[]
  /** How many users' own processes end. */
  readonly users?: number
  /** Of a server's update. */
  readonly rollout?: Pick<UpdatePlan, 'strategy' | 'start' | 'replace' | 'stop'>
}

/** Null is unset. The values are masked, or absent where they may be secret. */
export type KeyChange = { readonly key: string; readonly from?: unknown; readonly to?: unknown }

export function keysBetween(before: unknown, after: unknown): KeyChange[] {
  return changedPaths(before, after).map((path) => ({
    key: path.join('.'),
    from: valueAt(before, path) ?? null,
    to: valueAt(after, path) ?? null,
  }))
}

export function settingChange(change: SettingChange, before: Sections, after: Sections): Change {
  const section = change.section as SettingSection
  const affects = affectedText(change)
  const valueIn = (sections: Sections): unknown =>
    settingsIn(section, sections[section]).find(({ name }) => name === change.name)?.value
  const showsValues = change.action === 'change' && !sectionRules[section].isSealed
  return {
    ...objectOfSetting(change),
    action: change.action,
    keys: showsValues ? keysBetween(valueIn(before), valueIn(after)) : change.keys.map((key) => ({ key })),
    affects: affects === '-' ? null : affects,
    notes: [],
  }
}

/** A dry run does not know the digest of a changed folder, so the plan names the folder. */
export function updateFields(
  plan: UpdatePlan | null,
  changedFolder?: string,
): Pick<Change, 'keys' | 'users' | 'rollout'> {
  if (plan === null) return { keys: [] }
  const { changes, strategy, start, replace, stop, users } = plan
  const keys = changes.map((each) => (each.key === 'package.upload' ? { ...each, to: changedFolder ?? each.to } : each))
  return { keys, users: users ?? 0, rollout: { strategy, start, replace, stop } }
}
