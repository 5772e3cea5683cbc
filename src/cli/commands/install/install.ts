/**
 * `quorate install`: copies the archive that it runs from to this machine, and upgrades the node if the service runs.
 *
 * It may be started on all machines at once, and it may be killed at any moment. So it works in this order:
 *
 * 1. Prepare, with nothing stopped: check the node's file, get the machine's admin key (admin-key.ts), and copy the
 *    version into a folder of its own (versions.ts). Most faults end the command here, and so does data that
 *    the restart would leave behind (unstored-data.ts).
 * 2. Take the cluster's turn (turn.ts), and wait until the cluster can spare the node (upgrade-checks.ts). The turn
 *    only orders the machines. The check protects the quorum.
 * 3. Hold the feature level, switch the unit, and restart (upgrade.ts). Once the node and its servers are ready, switch
 *    the command's link and release the level. Otherwise go back, and leave a record that stops the other machines.
 *
 * Every file is written under another name and then renamed, and the running node's files never change. So the unit
 * always names a complete version. A record on disk tells the next run about a switch that has no verdict yet, and
 * systemd starts that run by itself (finisher.ts).
 */
import { existsSync } from 'node:fs'
import path from 'node:path'
import type { Command } from 'commander'
import type { CommandContext } from '../../command.ts'
import { exitCodes, type ExitCode } from '../../exit-codes.ts'
import { withExamples } from '../../help/examples.ts'
import { hasLeft } from '../../left-record.ts'
import { serviceFile, servicePlace } from '../../offline/stopped-node.ts'
import { say, shellWord, warn, type Terminal } from '../../printers/terminal.ts'
import { badUsage } from '../setup/setup-options.ts'
import { confirmDowngrade } from './downgrade.ts'
import { installationAt, installationOf, ownArchive, type Archive, type Installation } from './layout.ts'
import { findUnit, installationOfUnit } from './systemd.ts'
import {
  addVersion,
  checkArchive,
  checkPlace,
  explainSystemError,
  isSameInstallation,
  linkedVersion,
  linkVersion,
  withLock,
} from './versions.ts'

type Options = {
  readonly prefix?: string
  readonly yes?: boolean
  readonly dataSaved?: boolean
  readonly finish?: boolean
}

export function addInstall(program: Command, context: CommandContext): void {
  const command = program
    .command('install')
    .description('install this archive, and upgrade the node if its service runs')
    .option('--prefix <dir>', 'install in DIR/lib/quorate, with the command in DIR/bin (default: /opt/quorate)')
    .option(
      '--yes',
      'accept a downgrade, that a server leaves files behind or serves only admins, and that a cluster with fewer than three voters is down while this node restarts',
    )
    .option('--data-saved', 'continue although an upload of 0.10.0 or earlier has data below node_modules')
    .option('--finish', 'only finish an upgrade that was interrupted; systemd runs this by itself')
    .action((options: Options) => context.run(() => install(context.terminal, options)))
  withExamples(command, 'install # As root, from an unpacked archive', 'install --prefix ~/.local # Only for you')
}

async function install(terminal: Terminal, options: Options): Promise<ExitCode> {
  const archive = ownArchive()
  if (archive === null)
    throw badUsage(
      'install copies the archive that it runs from, but this program is an npm package or a checkout; unpack quorate-VERSION-linux-ARCH.tar.gz, and run its "bin/quorate install"',
    )
  if (options.prefix === '') throw badUsage('--prefix needs a directory')
  // The upgrade goes on if the SSH connection drops.
  terminal.onHangup?.(() => undefined)
  // The node's user must be able to read what root installs.
  process.umask(0o022)

  const unit = await findUnit()
  const ofService = unit && installationOfUnit(unit)
  const installation =
    options.prefix === undefined
      ? (ofService ?? installationOf(archive.root) ?? installationAt())
      : installationAt(options.prefix)
  const isForService = ofService !== null && isSameInstallation(ofService, installation)
  if (isForService && process.geteuid?.() !== 0)
    throw badUsage('this machine has the service, so run this command with sudo')
  checkPlace(installation)
  const isCurrent = (): boolean => linkedVersion(installation) === archive.manifest.version
  // The check of the archive takes seconds, in which an interrupted upgrade may finish.
  const wasCurrent = isCurrent()
  if (options.finish !== true) {
    say(terminal, `checking the archive of Quorate ${archive.manifest.version}`)
    await checkArchive(archive)
  }

  // This loads LevelDB and the node's checks, which the list of commands does not need.
  const { finishEarlierRun, installForService } = await import('./service-install.ts')

  await withLock(terminal, installation, async (lock) => {
    const job = { terminal, archive, installation, lock }
    if (isForService) await finishEarlierRun(job)
    if (options.finish === true) return
    // Until an upgrade has ended, `quorate` is still the previous version, which must not install itself again.
    if (wasCurrent && !isCurrent())
      return say(terminal, `an upgrade has installed Quorate ${linkedVersion(installation)}`)
    const { yes = false, dataSaved = false } = options
    if (isForService)
      return installForService(job, {
        acceptsDowntime: yes,
        acceptsDowngrade: yes,
        acceptsAdminsOnly: yes,
        isDataSaved: dataSaved,
      })
    await confirmDowngrade(terminal, { from: linkedVersion(installation), to: archive.manifest.version }, yes)
    await addVersion(job, { isBesideNode: false })
    await linkVersion(installation, archive.manifest.version)
    if (ofService !== null)
      warn(terminal, `the service was not upgraded, because it does not run from ${installation.folder}`)
    sayInstalled(terminal, archive, installation, {
      hasService: unit !== null,
      hasPrefix: options.prefix !== undefined,
    })
  }).catch(explainSystemError)
  return exitCodes.done
}

function sayInstalled(
  terminal: Terminal,
  { manifest }: Archive,
  { link }: Installation,
  { hasService, hasPrefix }: { readonly hasService: boolean; readonly hasPrefix: boolean },
): void {
  say(terminal, `installed Quorate ${manifest.version} as ${link}`)
  if (hasService) return
  const isInPath = terminal.env['PATH']?.split(':').includes(path.dirname(link)) === true
  const self = isInPath ? 'quorate' : shellWord(link)
  if (process.geteuid?.() !== 0)
    return say(
      terminal,
      `next: "${self} connect LINK" connects to your team's cluster, and "${self} dev" runs a local one`,
    )
  say(terminal, `next: ${firstStepOfService(self)}`)
  if (hasPrefix) say(terminal, `to only use your team's cluster from this machine: ${self} connect LINK`)
}

/** `uninstall` keeps the node's files, also those of a node that has left its cluster. */
export function firstStepOfService(self: string): string {
  if (!existsSync(serviceFile))
    return `"sudo ${self} create --service" starts a cluster, and "sudo ${self} join LINK --service" joins one`
  return hasLeft(servicePlace.dataDir)
    ? `the node that ${serviceFile} describes has left its cluster; "sudo ${self} join LINK --replace --service" joins one again`
    : `"sudo ${self} start --service" starts the node that ${serviceFile} describes`
}
