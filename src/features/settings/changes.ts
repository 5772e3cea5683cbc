/**
 * Changes the stored sections. One log entry holds the whole change, and counts only at the revision that it was
 * checked against.
 */
import { OperatingError } from '../../model/operating-error.ts'
import type { SettingSection } from '../../model/cluster/settings.ts'
import type { OperationContext, View } from '../../operations/operation.ts'
import { sameValue } from '../../std/same-value.ts'
import { checkSections, requireAdmin, type Checked, type GivenSections } from './checks.ts'
import { affectedBy, differencesIn, type Difference } from './core/differences.ts'
import { filesByKey, keyOf, sectionRules, settingsIn } from './core/sections.ts'
import { tryIssuer } from './issuer-trial.ts'
import { localSectionNames } from './local-sections.ts'
import { affectedKeysMax, type settingsSet } from './operations.ts'
import type { SettingsPorts } from './ports.ts'
import type { Content } from './state.ts'

export type Outcome = View<typeof settingsSet.output>

export type Change = {
  /** Called again if another change comes first. */
  readonly sections: () => GivenSections
  /** Files that the caller ends afterwards. */
  readonly without?: readonly string[]
  readonly dryRun: boolean
  readonly ifRevision?: number | undefined
}

const attemptsMax = 5

export async function changeSettings(
  ports: SettingsPorts,
  change: Change,
  context: OperationContext,
): Promise<Outcome> {
  const { state } = ports.stored
  const { request, timeoutMs } = context
  for (let attempt = 1; attempt <= attemptsMax; attempt += 1) {
    await state.barrier(timeoutMs)
    const { revision } = ports.stored
    if (change.ifRevision !== undefined && change.ifRevision !== revision)
      throw new OperatingError(
        'conflict',
        `the settings are at revision ${revision}, not ${change.ifRevision}; read them again`,
        {
          details: { revision },
        },
      )
    const checked = checkSections(ports, change.sections(), change.without)
    requireAdmin(ports, checked.policy, request.principal)
    const changed = checked.sections
      .map((each) => ({ ...each, differences: differencesOf(ports, each, checked) }))
      .filter(({ differences }) => differences.length > 0)
    const differences = changed.flatMap((each) => each.differences)
    const outcome = {
      changes: differences.map((difference) => described(ports, difference, checked)),
      warnings: [...checked.warnings],
      overridden: await overriddenIn(ports, checked),
    }
    outcome.warnings.push(...(await tryIssuer(ports, changed)))
    if (change.dryRun || changed.length === 0) return { revision, ...outcome, unconfirmed: [] }
    const sections: [SettingSection, Content | null][] = []
    for (const { section, written } of changed)
      sections.push([section, await contentOf(ports, section, written, checked)])
    const index = await state.propose('write', { sections, revision, by: request.principal?.id ?? null }, { timeoutMs })
    if (index !== null) return { revision: index, ...outcome, unconfirmed: await ports.confirmEverywhere() }
  }
  throw new OperatingError('conflict', 'other changes of the settings came first, and this one was not made; try again')
}

function differencesOf(
  { stored }: SettingsPorts,
  { section, value }: Checked['sections'][number],
  checked: Checked,
): Difference[] {
  const before = stored.read(section).value
  const whole = { section, name: null, keys: [], values: [] }
  // A section that cannot be read must still be possible to delete.
  if (before === undefined && value === undefined)
    return stored.state.tables.sections.has(section) ? [{ ...whole, action: 'remove' }] : []
  const differences = differencesIn(section, before, value)
  const hasNewIssuer = section === 'auth.login' && stored.loginIssuer !== checked.loginIssuer
  return differences.length === 0 && hasNewIssuer ? [{ ...whole, action: 'change', keys: ['issuer'] }] : differences
}

function described(ports: SettingsPorts, difference: Difference, { policy }: Checked): Outcome['changes'][number] {
  const { values: _, ...change } = difference
  const { keys, tokens } = affectedBy(difference, [ports.access.current, policy], ports.catalog())
  return { ...change, affects: { keys: keys.slice(0, affectedKeysMax), keyCount: keys.length, tokens } }
}

async function overriddenIn(
  { declared, nodeFiles }: SettingsPorts,
  { sections }: Checked,
): Promise<Outcome['overridden']> {
  const byKey = filesByKey(declared.flatMap((each) => each.all()))
  const overridden: { key: string; files: string[] }[] = []
  for (const setting of sections.flatMap(({ section, value }) => settingsIn(section, value))) {
    const local = localSectionNames.find((section) => section === setting.section)
    const winners =
      local === undefined
        ? (byKey.get(keyOf(setting))?.slice(-1) ?? [])
        : (await nodeFiles.declaring(local)).flatMap(({ node, value }) => (value === null ? [] : { file: node, value }))
    const files = winners.filter(({ value }) => !sameValue(value, setting.value)).map(({ file }) => file)
    if (files.length > 0) overridden.push({ key: keyOf(setting), files })
  }
  return overridden
}

async function contentOf(
  { stored }: SettingsPorts,
  section: SettingSection,
  written: unknown,
  checked: Checked,
): Promise<Content | null> {
  if (written === undefined) return null
  if (!sectionRules[section].isSealed) return { written }
  return {
    sealed: await stored.seal(section, written),
    ...(section === 'auth.login' && { issuer: checked.loginIssuer }),
  }
}
