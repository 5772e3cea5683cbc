/**
 * `quorate snapshot restore`: makes a node of a new cluster from a backup. This file reads the flags and finds the
 * node.
 *
 * The steps that change the disk are in features/cluster/backup/: restore.ts fills an empty directory, and replace.ts
 * first moves a node's data aside. restore-report.ts prints the result, and restore-advice.ts the commands to run next.
 */
import { existsSync } from 'node:fs'
import path from 'node:path'
import type { Command } from 'commander'
import type { Restored, RestoreOptions } from '../../../features/cluster/backup/restore.ts'
import { isNodeId, type ClusterId, type NodeId } from '../../../model/ids.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { printsJson, type CommandContext } from '../../command.ts'
import { exitCodes, type ExitCode } from '../../exit-codes.ts'
import { withExamples } from '../../help/examples.ts'
import { itemsOf } from '../../lists.ts'
import { openInput, readSecretFile } from '../../offline/input.ts'
import { asOwner } from '../../offline/owner.ts'
import { openStoppedNode, type StoppedNode } from '../../offline/stopped-node.ts'
import { say, shellWord, type Terminal } from '../../printers/terminal.ts'
import { membersKnownTo, warnIfOldClusterRuns } from './former-members.ts'
import { reportRestored, sayOfVoters } from './restore-report.ts'
import { selfWithSameFiles } from '../../machine-login.ts'

type Options = Readonly<
  Partial<Record<'config' | 'dataDir' | 'nodeId' | 'voters' | 'clusterId' | 'secretFile', string>> &
    Partial<Record<'replace' | 'discardSecrets' | 'json', boolean>>
>

export function addRestore(snapshot: Command, context: CommandContext): void {
  const command = printsJson(
    snapshot.command('restore <file>').description('start a new cluster from a snapshot, on a stopped node'),
  )
    .option('--config <file>', "the node's configuration file, which gives its id and its data directory")
    .option('--replace', "with --config: move the node's data aside; nothing is deleted")
    .option(
      '--data-dir <dir>',
      'data directory to restore into (node.dataDir); without --replace, it must hold no data',
    )
    .option('--node-id <id>', 'id of the node (node.id)')
    .option('--voters <id,...>', 'voters of the new cluster, identical on every node (default: this node only)')
    .option('--cluster-id <id>', "cluster id printed by the first voter's restore; never reuse an old id")
    .option(
      '--secret-file <file>',
      'the cluster secret of the snapshot, to verify it; with --replace, the node takes it',
    )
    .option('--discard-secrets', 'give up the stored secrets, to restore under a different cluster secret')
    .action((file: string, options: Options) => context.run(() => restore(context.terminal, file, options)))
  withExamples(
    command,
    'snapshot restore monday.snapshot --config /etc/quorate/cluster.yaml --replace # As root',
    'snapshot restore monday.snapshot --data-dir empty --node-id n1',
  )
}

async function restore(terminal: Terminal, file: string, options: Options): Promise<ExitCode> {
  const node = await nodeOf(terminal, options)
  const { dataDir, configFile } = node
  if (options.replace === true) await finishEarlierAttempt(terminal, node)
  const nodeId = nodeIdOf('--node-id', options.nodeId ?? (await idOfNode(node)))
  const wanted = {
    dataDir,
    nodeId,
    voters: votersOf(options.voters ?? nodeId),
    clusterId: clusterIdOf(options.clusterId),
    givenSecret: options.secretFile === undefined ? null : await readSecretFile(options.secretFile),
    discardSecrets: options.discardSecrets === true,
  }
  const { withSnapshotFile } = await import('../../../features/cluster/backup/snapshot-file.ts')
  const restoreFrom = (backup: RestoreOptions['backup']): Promise<void> =>
    configFile !== null && options.replace === true
      ? replace(terminal, { ...wanted, backup }, { ...node, configFile }, options)
      : fill(terminal, { ...wanted, backup }, node, options)
  await withSnapshotFile(file, restoreFrom, openInput)
  return exitCodes.done
}

/** Restores into a directory that holds no data. */
async function fill(terminal: Terminal, request: RestoreOptions, node: StoppedNode, options: Options): Promise<void> {
  const { backup, givenSecret, discardSecrets } = request
  const { restoreSnapshot } = await import('../../../features/cluster/backup/restore.ts')
  const restored = await asOwner(node.owner, () => restoreSnapshot(request))
  reportRestored(terminal, request, restored, options)
  await checkOldCluster(terminal, request, node, restored.formerMembers)
  const { facts } = restored
  if (facts.sealedSecrets && discardSecrets !== true && givenSecret === null)
    say(
      terminal,
      `the snapshot holds encrypted secrets: start the nodes with the cluster secret whose fingerprint is ${facts.secretIds?.join(' or ')}; check a file with: ${selfWithSameFiles(terminal)} snapshot inspect ${shellWord(backup.path)} --secret-file FILE`,
    )
  say(terminal, 'a backup holds no audit log: keep the folder "audit" of each old data directory')
  sayOfVoters(terminal, request, restored, (id) => `--data-dir DIR --node-id ${id}`)
}

async function replace(
  terminal: Terminal,
  request: RestoreOptions,
  node: StoppedNode & { readonly configFile: string },
  options: Options,
): Promise<void> {
  const { replaceWithSnapshot } = await import('../../../features/cluster/backup/replace.ts')
  const { sayNextSteps } = await import('./restore-advice.ts')
  const known = await membersKnownTo(node)
  const replaced = await asOwner(node.owner, () => replaceWithSnapshot({ ...request, ...node, now: Date.now() }))
  reportRestored(terminal, request, replaced, options)
  await checkOldCluster(terminal, request, node, [...replaced.formerMembers, ...known])
  const { aside } = replaced.founded
  if (aside !== null)
    say(terminal, `moved the old data to ${path.resolve(request.dataDir, aside)}; delete it when you no longer need it`)
  if (request.voters.length > 1)
    sayOfVoters(terminal, request, replaced, (id) => `--config FILE --replace --node-id ${id}`)
  else
    await sayNextSteps(terminal, {
      ...request,
      ...node,
      ...replaced,
      knownOthers: known.length,
      givenDataDir: options.dataDir,
    })
}

/**
 * Warns if the old cluster still runs. It skips the check without `--config`, where the restore may be only a test, and
 * with `--cluster-id`, where the nodes that answer may be voters of the new cluster.
 */
async function checkOldCluster(
  terminal: Terminal,
  { clusterId }: RestoreOptions,
  { configFile, keys }: StoppedNode,
  formerMembers: Restored['formerMembers'],
): Promise<void> {
  if (configFile !== null && clusterId === null) await warnIfOldClusterRuns(terminal, formerMembers, keys.cluster.join)
}

/** Completes an interrupted restore. That may have used another backup, so the requested restore still follows. */
async function finishEarlierAttempt(terminal: Terminal, { dataDir, owner }: StoppedNode): Promise<void> {
  const { finishBootstrap } = await import('../../../features/cluster/backup/bootstrap-files.ts')
  const aside = (await asOwner(owner, () => finishBootstrap(dataDir)))?.aside
  if (aside)
    say(terminal, `an earlier attempt was interrupted; the data from before it is in ${path.resolve(dataDir, aside)}`)
}

async function nodeOf(
  { env }: Terminal,
  { config: file, dataDir, nodeId, replace: isReplacing }: Options,
): Promise<StoppedNode> {
  if (file === undefined && isReplacing === true)
    throw new OperatingError('bad-request', "--replace needs --config with the node's file, such as cluster.yaml")
  if (file === undefined && dataDir === undefined)
    throw new OperatingError('bad-request', "give the node's file with --config, or give --data-dir and --node-id")
  if (file === undefined) return openStoppedNode({}, { file: null, dataDir, needs: [] })
  const needs = ['node.id', ...(isReplacing === true ? ['cluster.name', 'cluster.secret', 'cluster.secretFile'] : [])]
  const node = await openStoppedNode(env, { file, dataDir, needs })
  const { id } = node.keys.node
  if (id !== null && nodeId !== undefined && nodeId !== id)
    throw new OperatingError('bad-request', `${file} is the file of node ${id}; omit --node-id`)
  // In the wrong working directory, the restore would fill a new folder and seem to succeed.
  if (dataDir === undefined && !path.isAbsolute(node.dataDir) && !existsSync(node.dataDir))
    throw new OperatingError(
      'bad-request',
      `${file} names the data directory ${node.dataDir}, which is not in ${process.cwd()}; run this where you start the node, or add --data-dir`,
    )
  return node
}

async function idOfNode({ configFile, keys, dataDir, owner }: StoppedNode): Promise<string> {
  if (configFile === null) throw new OperatingError('bad-request', 'give the id of the node with --node-id')
  const { readMembership } = await import('../../../features/cluster/membership/joining/membership-file.ts')
  const { realFiles } = await import('../../../std/os/files.ts')
  const found = keys.node.id ?? (await asOwner(owner, () => readMembership(realFiles, dataDir)))?.node
  if (found !== undefined) return found
  throw new OperatingError('bad-request', `${configFile} has no node.id; choose an id with --node-id`)
}

function votersOf(text: string): readonly NodeId[] {
  const voters = itemsOf(text).map((id) => nodeIdOf('--voters', id))
  if (new Set(voters).size !== voters.length)
    throw new OperatingError('bad-request', '--voters contains a duplicate node id')
  if (voters.length <= votersMax) return voters
  throw new OperatingError('bad-request', `--voters names ${voters.length} nodes; a cluster has at most ${votersMax}`)
}

/** The same limit as `cluster.bootstrapExpect`. */
const votersMax = 7

function nodeIdOf(option: string, text: string): NodeId {
  if (isNodeId(text)) return text
  throw new OperatingError(
    'bad-request',
    `${option}: ${JSON.stringify(text)} is not a valid node id: use 1 to 64 characters of A-Z a-z 0-9 . _ -`,
  )
}

function clusterIdOf(text: string | undefined): ClusterId | null {
  if (text === undefined) return null
  if (/^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$/.test(text)) return text as ClusterId
  throw new OperatingError(
    'bad-request',
    `--cluster-id ${JSON.stringify(text)} is not what "snapshot restore" prints, a UUID`,
  )
}
