/** `quorate install` on a machine with the service: connects the steps of upgrade.ts to systemd, the disk and the node. */
import { existsSync, readFileSync, realpathSync, rmSync } from 'node:fs'
import path from 'node:path'
import type { ApiClient } from '../../../api/client/client.ts'
import { nodeDrain } from '../../../features/cluster/membership/operations.ts'
import { clusterStatus } from '../../../features/observability/status/operations.ts'
import { authWhoami } from '../../../features/security/access/operations.ts'
import { accessState } from '../../../features/security/access/state.ts'
import { supportedFeatureLevel } from '../../../model/cluster/feature-level.ts'
import { describeError, OperatingError } from '../../../model/operating-error.ts'
import { realFiles, syncFolder } from '../../../std/os/files.ts'
import { clientAt } from '../../client.ts'
import { servicePlace } from '../../offline/stopped-node.ts'
import { say, shellWord, warn, type Terminal } from '../../printers/terminal.ts'
import { requireConsent } from '../../question.ts'
import { confirmRestart } from '../cluster/drain-warnings.ts'
import { writePrivateFile } from '../setup/place.ts'
import { startServiceCommand } from '../setup/service.ts'
import { adminKey, storedKey } from './admin-key.ts'
import { confirmDowngrade } from './downgrade.ts'
import { addFinisher, recordFile, removeFinisher } from './finisher.ts'
import { confirmIncompleteEntries } from './incomplete-entries.ts'
import { archivePaths, versionFolder } from './layout.ts'
import { checkNodeFile, clusterThrough, readStoppedNodeFile, type NodeAddress } from './node-access.ts'
import { refuseOldCluster } from './old-cluster.ts'
import { readStoredState } from './stored-state.ts'
import {
  findUnit,
  journalSince,
  reloadUnits,
  restartLimitMs,
  startUnit,
  switchableText,
  switchedUnit,
  writeUnit,
  type Unit,
} from './systemd.ts'
import { refuseUnstoredData, type ClusterFacts } from './unstored-data.ts'
import { isIndispensable } from './upgrade-checks.ts'
import { releaseLeftovers, resume, upgrade, WentBack, type Machine, type Ports, type Switch } from './upgrade.ts'
import { addVersion, linkedVersion, linkVersion, programOf, type Job } from './versions.ts'
import { waitFor } from './waiting.ts'

/** The next run cannot ask a node that is down for these. */
type Access = NodeAddress & { readonly otherUrls: readonly string[] }
type SwitchRecord = { readonly change: Switch; readonly access: Access }

/** What the operator has agreed to in advance. */
type Consent = {
  readonly acceptsDowntime: boolean
  readonly acceptsDowngrade: boolean
  readonly acceptsAdminsOnly: boolean
  readonly isDataSaved: boolean
}

export async function installForService(job: Job, options: Consent): Promise<void> {
  const { terminal, archive, installation } = job
  const { version } = archive.manifest
  // A drop-in that systemd has not read yet would apply at the restart.
  await reloadUnits()
  const unit = await settledUnit(terminal)
  const root = versionFolder(installation, version)
  const shipped = readFileSync(path.join(archive.root, archivePaths.shippedUnit), 'utf8')
  const previousUnit = switchableText(unit)
  const to = { version, unit: switchedUnit(previousUnit, shipped, root) }
  const replacesNpmLink = existsSync(installation.link) && linkedVersion(installation) === null

  if (unit.state === 'running') await upgradeRunning(job, unit, { to, previousUnit, ...options })
  else {
    const facts = await storedFacts(version)
    if (!options.isDataSaved) await refuseUnstoredData(servicePlace.dataDir, facts)
    await confirmDowngrade(terminal, { from: linkedVersion(installation), to: version }, options.acceptsDowngrade)
    const config = facts.hasAuthentication ? await readStoppedNodeFile() : null
    if (config !== null) await confirmIncompleteEntries(terminal, { ...facts, config }, options.acceptsAdminsOnly)
    await addVersion(job, { isBesideNode: false })
    await writeUnit(to.unit)
    await linkVersion(installation, version)
    say(terminal, `installed Quorate ${version}; the service does not run, so start it with: ${startServiceCommand}`)
  }
  if (replacesNpmLink)
    say(
      terminal,
      `npm's package is no longer used; removing it also removes ${installation.link}, so run both: sudo npm uninstall -g quorate && sudo ${shellWord(path.join(root, archivePaths.launcher))} install`,
    )
  else if (previousUnit.includes('/node_modules/quorate/'))
    say(terminal, "npm's package is no longer used; to remove it: sudo npm uninstall -g quorate")
}

type Wanted = Consent & { readonly to: Switch['to']; readonly previousUnit: string }

async function upgradeRunning(job: Job, { pid }: Unit, wanted: Wanted): Promise<void> {
  const { terminal, installation } = job
  const { to } = wanted
  const { address, config } = await checkNodeFile(terminal, pid)
  // Asking the node may need a new admin key, which is a change. Its data answers without one.
  const readLevel = (): Promise<number | null> =>
    readStoredState(servicePlace.dataDir, ({ state }) => state.featureLevel)
  // A read fails if the node replaces a file meanwhile.
  const storedLevel = await readLevel()
    .catch(readLevel)
    .catch(readLevel)
    .catch(() => null)
  if (storedLevel !== null && linkedVersion(installation) !== to.version) refuseOldCluster(storedLevel, to.version)
  await addVersion(job, { isBesideNode: true })
  const apiKey = await adminKey(terminal, address)
  const status = await withClient(terminal, address, apiKey, (client) => client.call(clusterStatus, {}))
  const { node, featureLevel, members } = status
  if (featureLevel > supportedFeatureLevel)
    throw newerData(
      to.version,
      `the cluster is at feature level ${featureLevel}, and it supports ${supportedFeatureLevel}`,
    )
  const otherUrls = members
    .filter(({ id, addresses }) => id !== node && addresses.http !== '')
    .map(({ addresses }) => `${new URL(address.url).protocol}//${addresses.http}`)

  await withPorts(job, { ...address, otherUrls }, apiKey, async (ports, own) => {
    if (await ports.machine.runs(to.version)) {
      await writeUnit(to.unit)
      await linkVersion(installation, to.version)
      await releaseLeftovers(ports, node)
      return say(terminal, `${node} runs Quorate ${to.version}`)
    }
    // The data of a running node cannot always be read.
    refuseOldCluster(featureLevel, to.version)
    await confirmDowngrade(terminal, { from: status.version, to: to.version }, wanted.acceptsDowngrade)
    const { authentication: hasAuthentication } = await own.call(authWhoami, {})
    await confirmIncompleteEntries(terminal, { config, featureLevel, hasAuthentication }, wanted.acceptsAdminsOnly)
    // A node that stops drains itself, so the plan of a drain shows what the restart costs.
    const plan = await own.call(nodeDrain, { id: node, dryRun: true }).catch(() => null)
    if (plan !== null) await confirmRestart(terminal, node, plan, { yes: wanted.acceptsDowntime })
    const needsConsent = isIndispensable(status)
    if (needsConsent) {
      warn(terminal, `the cluster has fewer than three voters, so it is down while ${node} restarts`)
      const advice = 'to accept the downtime, add --yes'
      await requireConsent(terminal, { yes: wanted.acceptsDowntime }, 'Restart it now?', advice)
    }
    await upgrade(ports, { ...wanted, node, acceptsDowntime: wanted.acceptsDowntime || needsConsent })
  })
}

export async function finishEarlierRun(job: Job): Promise<void> {
  if (!existsSync(recordFile)) return
  const { change, access } = JSON.parse(readFileSync(recordFile, 'utf8')) as SwitchRecord
  await withPorts(job, access, storedKey(), (ports) => resume(ports, change)).catch((error: unknown) => {
    // This archive may be the cure for the version that has failed.
    if (!(error instanceof WentBack) || change.to.version === job.archive.manifest.version) throw error
    warn(job.terminal, error.message)
  })
}

async function settledUnit(terminal: Terminal): Promise<Unit> {
  let unit = null as Unit | null
  const obstacle = await waitFor(
    async () => ((unit = await findUnit())?.state === 'changing' ? 'the service is starting or stopping' : null),
    { limitMs: restartLimitMs, signal: terminal.interrupted, report: (text) => say(terminal, `waiting: ${text}`) },
  )
  if (obstacle === null && unit !== null) return unit
  throw new OperatingError('conflict', `${obstacle ?? 'the service has been removed'}; run this command again`)
}

/** Throws if the data is too new for `version`. Any other fault may be the reason for the upgrade, and gives level 1. */
async function storedFacts(version: string): Promise<ClusterFacts & { readonly hasAuthentication: boolean }> {
  const found = await readStoredState(servicePlace.dataDir, ({ state, facts }) => ({
    featureLevel: state.featureLevel,
    isAlone: facts.voters.length + facts.learners.length === 1,
    hasAuthentication: state.modules.tables(accessState).flags.has('enabled'),
  })).catch((error: unknown) => {
    const isNewer =
      error instanceof OperatingError &&
      (error.code === 'incompatible-version' || error.message.includes('needs feature level'))
    if (isNewer) throw newerData(version, describeError(error))
    return null
  })
  return found ?? { featureLevel: 1, isAlone: false, hasAuthentication: false }
}

function newerData(version: string, cause: string): OperatingError {
  return new OperatingError(
    'incompatible-version',
    `${version} cannot open the data of this node, so the service was not changed: ${cause}; install a later release`,
  )
}

async function withClient<Result>(
  terminal: Terminal,
  { url, ca, otherUrls = [] }: NodeAddress & Partial<Access>,
  apiKey: string | undefined,
  work: (client: ApiClient) => Promise<Result>,
): Promise<Result> {
  // The first interrupt must not cancel the requests that clean up.
  const client = clientAt(terminal, { urls: [url, ...otherUrls], ca, ...(apiKey && { apiKey }) }, terminal.insisted)
  try {
    return await work(client)
  } finally {
    await client.close()
  }
}

function withPorts(
  job: Job,
  access: Access,
  apiKey: string | undefined,
  work: (ports: Ports, own: ApiClient) => Promise<void>,
): Promise<void> {
  const terminal = { ...job.terminal, self: commandWithKey(job) }
  return withClient(terminal, { ...access, otherUrls: [] }, apiKey, (own) =>
    withClient(terminal, access, apiKey, (any) =>
      work({ terminal, machine: thisMachine(job, access), cluster: clusterThrough(own, any) }, own),
    ),
  )
}

/** The command for hints. After a failed upgrade, `quorate` may still be release 0.10.0, which ignores the machine's key. */
function commandWithKey({ terminal, archive, installation }: Job): string {
  if (linkedVersion(installation) !== null) return terminal.self
  return shellWord(path.join(versionFolder(installation, archive.manifest.version), archivePaths.launcher))
}

function thisMachine({ terminal, installation }: Job, access: Access): Machine {
  let startMs = Date.now()
  const runningProcess = async (): Promise<string | null> => {
    const unit = await findUnit()
    return unit?.state === 'running' ? unit.pid : null
  }
  return {
    async record(change) {
      if (change !== null && !existsSync(recordFile))
        await addFinisher(path.join(versionFolder(installation, change.to.version), archivePaths.launcher))
      if (change === null) rmSync(recordFile, { force: true })
      else writePrivateFile(recordFile, JSON.stringify({ change, access } satisfies SwitchRecord))
      await syncFolder(realFiles, path.dirname(recordFile))
      if (change !== null) return
      removeFinisher()
      await reloadUnits()
    },
    writeUnit,
    start(verb) {
      startMs = Date.now()
      return startUnit(verb, terminal.insisted)
    },
    process: runningProcess,
    async runs(version) {
      const program = path.join(realpathSync(installation.folder), version, archivePaths.node)
      return programOf((await runningProcess()) ?? '') === program
    },
    lastErrors: () => journalSince(startMs),
    link: (version) => linkVersion(installation, version),
  }
}
