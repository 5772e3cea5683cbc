/** Warns about settings that depend on one node or on a lost file, and about stored settings that are not in force. */
import { isLostFile, nodeOfFile } from '../../model/cluster/settings.ts'
import { stillNeeded } from './core/lost-files.ts'
import { filesByKey, isStorable, keyOf } from './core/sections.ts'
import { localSectionNames } from './local-sections.ts'
import type { SettingsPorts } from './ports.ts'

export function settingWarnings(ports: SettingsPorts): string[] {
  return [...ports.stored.warnings(), ...lostFileWarnings(ports), ...overrideWarnings(ports), ...localWarnings(ports)]
}

function lostFileWarnings({ declared, stored, members }: SettingsPorts): string[] {
  const byNode = new Map<string, { keys: string[]; canAdopt: boolean }>()
  for (const files of declared.map((section) => section.all()))
    for (const { file } of files.filter((each) => isLostFile(each.file))) {
      const node = nodeOfFile(file)
      const settings = stillNeeded(files, file, {
        isStored: (setting) => stored.compare(setting) === 'same',
        isCurrent: (other) => other !== node && members().some((member) => member === other),
      })
      const { keys = [], canAdopt = false } = byNode.get(node) ?? {}
      const isNew = settings.some((setting) => isStorable(setting) && stored.compare(setting) !== 'same')
      if (settings.length > 0)
        byNode.set(node, { keys: [...keys, ...settings.map(keyOf)], canAdopt: canAdopt || isNew })
    }
  return [...byNode].map(([node, { keys, canAdopt }]) => {
    const adopt = `"quorate config adopt --node ${node}"`
    const advice = canAdopt ? `store them in the cluster with ${adopt}` : `${adopt} says why they stay`
    return `only the lost file of ${node} has these settings, which still apply: ${abridged(keys)}; ${advice}`
  })
}

function overrideWarnings({ declared, stored, access }: SettingsPorts): string[] {
  if (stored.revision === 0) return []
  const byFile = new Map<string, string[]>()
  for (const [key, versions] of filesByKey(declared.flatMap((section) => section.all())))
    for (const winner of versions.slice(-1))
      if (!isLostFile(winner.file) && stored.compare(winner) === 'different')
        byFile.set(winner.file, [...(byFile.get(winner.file) ?? []), key])
  const warnings = [...byFile].map(([node, keys]) => overridden(abridged(keys), [node]))
  const { jwt } = access.current
  if (stored.get('auth.login') !== undefined && stored.loginIssuer !== jwt?.issuer)
    warnings.push(
      'the stored auth.login is not used, because it belongs to another issuer; store it again, or delete it',
    )
  return warnings
}

function localWarnings({ nodeFiles, stored }: SettingsPorts): string[] {
  const warnings: string[] = []
  for (const section of localSectionNames) {
    const uses = [...nodeFiles.uses(section)]
    const differing = uses.filter(([, use]) => use?.file === 'different').map(([node]) => node)
    if (differing.length > 0) warnings.push(overridden(section, differing))
    if (uses.some(([, use]) => use === null) || stored.read(section).written !== undefined) continue
    const working = uses.filter(([, use]) => use?.works && use.file !== 'none').map(([node]) => node)
    const lacking = uses.filter(([, use]) => !use?.works).map(([node]) => node)
    if (working.length === 0 || lacking.length === 0) continue
    const advice = `store it for all nodes with "quorate config adopt --node ${working[0]}"`
    if (section === 'llm')
      warnings.push(`queries to ${abridged(lacking)} have no model, because llm is not in their files; ${advice}`)
    else if (section === 'alerts' && working.length === 1)
      warnings.push(
        `only the file of ${working[0]} has an alert webhook, so nobody is told if that node fails; ${advice}`,
      )
  }
  return warnings
}

function overridden(keys: string, nodes: readonly string[]): string {
  return `the file of ${abridged(nodes)} wins over the stored value of ${keys}; remove it from that file, or store the file's value with "quorate config adopt --node ${nodes[0]}"`
}

const shownMax = 8

function abridged(items: readonly string[]): string {
  return items.slice(0, shownMax).join(', ') + (items.length > shownMax ? ` and ${items.length - shownMax} more` : '')
}
