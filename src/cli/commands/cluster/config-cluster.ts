/**
 * `quorate config show --cluster`, `config adopt`, and the warning about settings that end when a node is removed.
 *
 * A setting is stored in the cluster, or declared in a node's configuration file. `adopt` stores what a file declares.
 * A "lost file" is the earlier file of a node that was replaced, lost its disk or was restored. Its `auth` and
 * `policies` stay in force, except for API keys.
 */
import type { Command } from 'commander'
import type { ApiClient } from '../../../api/client/client.ts'
import { settingsAdopt, settingsShow } from '../../../features/settings/operations.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import type { Result } from '../../../operations/operation.ts'
import { onward, type CommandContext, type NodeOptions } from '../../command.ts'
import { withExamples } from '../../help/examples.ts'
import { talksToNode, type Invocation } from '../../node-command.ts'
import { printJson, printRows } from '../../printers/printers.ts'
import { printSettingChanges } from '../../printers/setting-changes.ts'
import { say, warn, type Terminal } from '../../printers/terminal.ts'
import { warnOfHostFolders } from './host-folders.ts'
import { warnOfMachineWork } from './machine-work.ts'

type AdoptOptions = NodeOptions & { readonly node?: string; readonly discard?: boolean; readonly dryRun?: boolean }
type Setting = Result<typeof settingsShow.output>['settings'][number]

export async function showCluster({ terminal, client, report }: Invocation): Promise<void> {
  report(await client.call(settingsShow, {}), (shown) => {
    if (shown.settings.length === 0)
      say(
        terminal,
        `the cluster has no roles, issuer, policies, alerts or model; store some with: ${terminal.self} apply FILE`,
      )
    else
      printRows(terminal, shown.settings, [
        { title: 'SETTING', text: (row) => row.key },
        { title: 'FROM', text: originOf },
        { title: 'VALUE', text: ({ value }) => (value === null ? '-' : JSON.stringify(value)), max: 100 },
      ])
    for (const warning of shown.warnings) warn(terminal, warning)
  })
}

function originOf({ source, nodes, stored }: Setting): string {
  if (source === 'stored') return 'stored'
  const also = { no: '', same: ', also stored', different: ', stored differently' }[stored]
  return `${source === 'file' ? 'file' : 'lost file'} of ${nodes.join(',')}${also}`
}

export function addConfigAdopt(config: Command, context: CommandContext): void {
  const command = config
    .command('adopt')
    .description("store the roles, issuer, policies, alerts and model of a node's file in the cluster")
    .option('--node <id>', 'this node, also if it is lost, instead of the one that answers')
    .option('--discard', "end what the node's lost file has declared, and store nothing")
    .option('--dry-run', 'only show the changes')
  withExamples(talksToNode(command, context, adopt), 'config adopt --node n1')
}

async function adopt({ terminal, client, options }: Invocation<AdoptOptions>): Promise<void> {
  const { discard = false, dryRun = false } = options
  const outcome = await client.call(settingsAdopt, { node: options.node, discard, dryRun })
  if (options.json === true) return printJson(terminal, outcome)
  const { node, changes, overridden, unconfirmed } = outcome
  printSettingChanges(terminal, changes)
  for (const warning of outcome.warnings) warn(terminal, warning)
  for (const { key, files } of overridden)
    warn(terminal, `${key} has another value in the file of ${files.join(', ')}, which wins`)
  if (unconfirmed.length > 0) warn(terminal, `${unconfirmed.join(', ')} will apply this on reaching the cluster`)
  const next = onward(terminal, options, 'config show --cluster')
  if (dryRun) say(terminal, 'nothing was changed')
  else if (discard) say(terminal, `discarded the lost file of ${node}; next: ${next}`)
  else if (changes.length === 0) say(terminal, `there was nothing new to store from the file of ${node}`)
  else say(terminal, `stored; ${await adviceOnFile(client, node)}next: ${next}`)
}

/** Empty if no running node's file is left to edit, as after the adoption of a lost one. */
async function adviceOnFile(client: ApiClient, node: string): Promise<string> {
  const { settings } = await client.call(settingsShow, {})
  const keys = settings
    .filter(({ source, nodes, stored }) => source === 'file' && nodes.includes(node) && stored !== 'no')
    .map(({ key }) => key)
  return keys.length === 0 ? '' : `the file of ${node} still wins, so remove ${keys.join(', ')} from it and reload; `
}

/** The settings that only this node's file has. None if the caller may not read them, or the node has no quorum. */
async function onlyIn(client: ApiClient, id: string): Promise<readonly string[]> {
  try {
    const { departures } = await client.call(settingsShow, { consistency: 'stale' })
    return departures.find(({ node }) => node === id)?.settings ?? []
  } catch (error) {
    if (error instanceof OperatingError && error.code !== 'cancelled') return []
    throw error
  }
}

/**
 * Warns about the work of the departing node's admin key, and the settings that only its file has. With `isReplaced`, the
 * node will return under its id, so the cluster keeps its `auth` and `policies`.
 */
export async function warnOfDeparture(
  terminal: Terminal,
  client: ApiClient,
  { id, isReplaced = false }: { readonly id: string; readonly isReplaced?: boolean },
): Promise<void> {
  await warnOfMachineWork(terminal, client, id)
  await warnOfHostFolders(terminal, client, id)
  const settings = await onlyIn(client, id)
  const stays = (key: string): boolean => isReplaced && /^(?:policies|auth\.(?!apiKeys\.))/.test(key)
  const staying = settings.filter(stays)
  const going = settings.filter((key) => !stays(key))
  if (going.length > 0) {
    const end = isReplaced ? 'they end unless its new file has them' : 'they end with it'
    warn(terminal, `only the file of ${id} has these settings, and ${end}: ${going.join(', ')}`)
  }
  if (staying.length > 0)
    warn(
      terminal,
      `only the file of ${id} has ${staying.join(', ')}; they stay in force; to store them: ${terminal.self} config adopt --node ${id}`,
    )
}
