/**
 * A setting in a node's file takes precedence over the stored one, even after that file or its node is gone. Adopting
 * the file copies its settings into the cluster's stored settings, and ends the precedence of a file that no node has
 * any more. With `discard`, nothing is copied.
 */
import type { NodeId } from '../../model/ids.ts'
import { OperatingError } from '../../model/operating-error.ts'
import { isLostFile, nodeOfFile, settingSections } from '../../model/cluster/settings.ts'
import type { OperationContext } from '../../operations/operation.ts'
import { changeSettings, type Outcome } from './changes.ts'
import { requireAdmin, type GivenSections } from './checks.ts'
import { affectedBy } from './core/differences.ts'
import { stillNeeded } from './core/lost-files.ts'
import {
  isStorable,
  isStorableAt,
  keyOf,
  sectionOf,
  settingsIn,
  type DeclaredFile,
  type Setting,
} from './core/sections.ts'
import type { DeclaredFiles } from './declared-files.ts'
import { localSectionNames } from './local-sections.ts'
import type { NodeFile } from './node-files.ts'
import { affectedKeysMax } from './operations.ts'
import type { SettingsPorts } from './ports.ts'
import { asWritten } from './views.ts'

type Adoption = { readonly node: NodeId; readonly discard: boolean; readonly dryRun: boolean }
type Found = DeclaredFile & { readonly section: DeclaredFiles; readonly isLeftOver: boolean }

/**
 * Stores the settings of one node's file. It then removes from the node's left-over declarations what has been stored.
 */
export async function adoptFile(ports: SettingsPorts, adoption: Adoption, context: OperationContext): Promise<Outcome> {
  const { node, discard, dryRun } = adoption
  const { stored, nodeFiles } = ports
  await stored.state.barrier(context.timeoutMs)
  const isMember = ports.members().includes(node)
  const present = isMember ? await nodeFiles.read(node) : null
  if (isMember && present === null && nodeFiles.isReachable(node))
    throw new OperatingError('server-unavailable', `node ${node} did not say what its file has; try again`)
  const files = filesOf(ports, node, present)
  if (!isMember && files.length === 0)
    throw new OperatingError('not-found', `node "${node}" is not a member, and the cluster has nothing of its file`)
  const leftOver = files.filter(({ isLeftOver, settings }) => isLeftOver && settings.length > 0)
  if (discard) return discardFiles(ports, { ...adoption, files: leftOver }, context)

  const settings = [
    ...files.flatMap((each) => each.settings),
    ...localSectionNames
      .filter((section) => isStorableAt(section, stored.state.featureLevel))
      .flatMap((section) => settingsIn(section, present?.[section])),
  ]
  const adopted = settings.filter((setting) => isStorable(setting) && setting.value !== null)
  const outcome = await changeSettings(ports, { sections: () => withAdopted(ports, adopted), dryRun }, context)
  const warnings = [...outcome.warnings]
  if (settings.length === 0) warnings.push(`the file of ${node} has no settings that the cluster can store`)
  if (isMember && present === null)
    warnings.push(`node ${node} does not answer, so its alerts, llm and audit.arguments were not adopted`)
  // Oldest first, so that a node's earlier declaration is gone when its lost file is examined.
  for (const { section, file } of leftOver) {
    const isStored = (setting: Setting): boolean => adopted.some((each) => keyOf(each) === keyOf(setting))
    const needed = stillNeeded(section.all(), file, { isStored, isCurrent: () => false })
    if (!dryRun) await section.rewrite(file, needed)
    warnings.push(...needed.map((setting) => whyItStays(setting, node)))
  }
  const isOwn = (key: string): boolean => adopted.some((setting) => keyOf(setting) === key)
  const overridden = outcome.overridden.filter(({ key }) => isOwn(key))
  const unconfirmed = dryRun || leftOver.length === 0 ? outcome.unconfirmed : await ports.confirmEverywhere()
  return { ...outcome, overridden, warnings, unconfirmed }
}

/** Oldest first. A file is left over if no running node would declare it again. */
function filesOf({ declared }: SettingsPorts, node: NodeId, present: NodeFile | null): Found[] {
  return declared.flatMap((section) =>
    section
      .all()
      .filter(({ file }) => nodeOfFile(file) === node)
      .map((each) => ({ ...each, section, isLeftOver: isLostFile(each.file) || !present?.has.includes(section.name) })),
  )
}

/** Roles and policies join the stored ones. Every other section is replaced. */
function withAdopted({ stored }: SettingsPorts, adopted: readonly Setting[]): GivenSections {
  const written = adopted.map((setting) => ({ ...setting, value: asWritten(setting) }))
  const sections = settingSections.filter((section) => adopted.some((setting) => setting.section === section))
  return Object.fromEntries(
    sections.map((section) => {
      const own = written.filter((setting) => setting.section === section)
      // As in force: stored policies come before those of files.
      const others = settingsIn(section, stored.read(section).written).filter(
        ({ name }) => !own.some((each) => each.name === name),
      )
      return [section, sectionOf(section, [...others, ...own])]
    }),
  )
}

function whyItStays(setting: Setting, node: NodeId): string {
  const stays = `${keyOf(setting)} stays with the lost file of ${node}`
  if (!isStorable(setting)) return `${stays}, because it cannot be stored; copy it into a member's file`
  if (setting.value === null) return `${stays}, because it cannot be decrypted; store it again, then use --discard`
  return `${stays}, because another value from an older file would apply instead; remove it from that file`
}

async function discardFiles(
  ports: SettingsPorts,
  { node, dryRun, files }: Adoption & { readonly files: readonly Found[] },
  { request }: OperationContext,
): Promise<Outcome> {
  const { access, stored } = ports
  if (files.length === 0)
    throw new OperatingError(
      'not-found',
      `the cluster keeps no lost file of ${node}; edit a running node's file instead`,
    )
  const after = access.supposing(
    {},
    files.filter(({ section }) => section.name === 'auth').map(({ file }) => file),
  )
  requireAdmin(ports, after, request.principal)
  const changes = files
    .flatMap(({ settings }) => settings)
    .map(({ section, name, value }) => {
      const change = { section, name, action: 'remove' as const, keys: [] }
      const { keys, tokens } = affectedBy({ ...change, values: [value] }, [access.current, after], ports.catalog())
      return { ...change, affects: { keys: keys.slice(0, affectedKeysMax), keyCount: keys.length, tokens } }
    })
  // Rights end before the policies that limit them.
  if (!dryRun) for (const { section, file } of files) await section.rewrite(file, [])
  const unconfirmed = dryRun ? [] : await ports.confirmEverywhere()
  return { revision: stored.revision, changes, overridden: [], warnings: [], unconfirmed }
}
