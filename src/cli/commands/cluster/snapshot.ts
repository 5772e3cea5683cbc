/** `quorate snapshot`: save the state to a file, inspect the file, or restore a new cluster from it. */
import type { Command } from 'commander'
import { isNodeId, type ClusterId, type NodeId } from '../../../model/ids.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import type { SnapshotFacts } from '../../../features/cluster/backup/snapshot-file.ts'
import { snapshotSave } from '../../../features/cluster/backup/operations.ts'
import { printsJson, type CommandContext, type NodeOptions } from '../../command.ts'
import { exitCodes, type ExitCode } from '../../exit-codes.ts'
import { verbsOf, type Invocation } from '../../node-command.ts'
import { printJson, printPairs } from '../../printers/printers.ts'
import { say, shellWord, type Terminal } from '../../printers/terminal.ts'
import { itemsOf } from '../../lists.ts'

type SaveOptions = NodeOptions & { readonly stale?: boolean; readonly force?: boolean }
type InspectOptions = NodeOptions & { readonly secretFile?: string }
type RestoreOptions = {
  readonly dataDir: string
  readonly nodeId: string
  readonly voters?: string
  readonly clusterId?: string
  readonly secretFile?: string
  readonly discardSecrets?: boolean
  readonly json?: boolean
}

export function addSnapshot(program: Command, context: CommandContext): void {
  const snapshot = program.command('snapshot').description('back up and restore cluster state')
  const verb = verbsOf(snapshot, context)
  verb('save <file>', 'save a consistent snapshot to a file and verify it', save)
    .option('--stale', "save this node's possibly outdated state (works without a quorum)")
    .option('--force', 'overwrite an existing file')
  printsJson(snapshot.command('inspect <file>').description('verify and summarize a snapshot file (offline)'))
    .option('--secret-file <file>', "verify that this cluster secret decrypts the snapshot's stored secrets")
    .action((file: string, options: InspectOptions) => context.run(() => inspect(context, file, options)))
  printsJson(
    snapshot
      .command('restore <file>')
      .description('create a data directory for a new cluster from a snapshot (offline)'),
  )
    .requiredOption(
      '--data-dir <dir>',
      'data directory to restore into (node.dataDir); empty, except for its audit log',
    )
    .requiredOption('--node-id <id>', 'id of the node (node.id)')
    .option('--voters <id,...>', 'voters of the new cluster, identical on every node (default: this node only)')
    .option('--cluster-id <id>', "cluster id printed by the first voter's restore; never reuse an old id")
    .option('--secret-file <file>', "verify that this cluster secret decrypts the snapshot's stored secrets")
    .option('--discard-secrets', 'give up the stored secrets, to restore under a different cluster secret')
    .action((file: string, options: RestoreOptions) => context.run(() => restore(context, file, options)))
}

async function save({ terminal, client, options }: Invocation<SaveOptions>, file: string): Promise<void> {
  const consistency = options.stale === true ? 'stale' : undefined
  const { writeSnapshotFile } = await import('../../../features/cluster/backup/snapshot-file.ts')
  const parts = client.download(snapshotSave, { consistency }, { waitMs: encodeMsMax, silenceMs })
  const facts = await writeSnapshotFile({ file, parts, replace: options.force === true }).catch((error: unknown) => {
    const isLeaderless = error instanceof OperatingError && withoutQuorum.has(error.code) && options.stale !== true
    if (isLeaderless) say(terminal, "no quorum: --stale saves this node's state, which may lack the newest writes")
    throw error
  })
  print(terminal, options, { file, ...facts })
  say(
    terminal,
    `saved and verified; copy it to another machine; next: ${terminal.self} snapshot inspect ${shellWord(file)}`,
  )
}

/** A node encodes its whole state before it sends the first byte. */
const encodeMsMax = 300_000
const silenceMs = 30_000
const withoutQuorum: ReadonlySet<string> = new Set(['no-leader', 'no-quorum'])

async function inspect(context: CommandContext, file: string, options: InspectOptions): Promise<ExitCode> {
  const { readSnapshotFile } = await import('../../../features/cluster/backup/snapshot-file.ts')
  const { facts, image } = await readSnapshotFile(file)
  print(context.terminal, options, { file, ...facts })
  if (options.secretFile === undefined) return exitCodes.done
  const { verifySecret } = await import('../../../features/cluster/backup/restore.ts')
  await verifySecret(image, options.secretFile)
  say(context.terminal, `the snapshot can be restored with the secret in ${options.secretFile}`)
  return exitCodes.done
}

function print(terminal: Terminal, options: NodeOptions, told: SnapshotFacts & { file: string }): void {
  if (options.json === true) return printJson(terminal, told)
  const { time, voters, learners, ...others } = told
  const pairs = Object.entries({
    ...others,
    time: new Date(time).toISOString(),
    voters: voters.join(' '),
    learners: learners.join(' ') || '-',
  })
  return printPairs(
    terminal,
    pairs.map(([name, value]) => [name, String(value)] as const),
  )
}

async function restore(context: CommandContext, file: string, options: RestoreOptions): Promise<ExitCode> {
  const { terminal } = context
  const { dataDir, secretFile, discardSecrets = false } = options
  const nodeId = nodeIdOf('--node-id', options.nodeId)
  const voters = votersOf(options.voters ?? nodeId)
  const clusterId = clusterIdOf(options.clusterId)
  const { restoreSnapshot } = await import('../../../features/cluster/backup/restore.ts')
  const { founded, facts } = await restoreSnapshot({
    file,
    dataDir,
    nodeId,
    voters,
    clusterId,
    secretFile,
    discardSecrets,
  })
  const { cluster, keys, idempotencyKeys, index: savedIndex } = facts
  const told = {
    ...founded,
    aside: undefined,
    dataDir,
    restoredFrom: { file, cluster, index: savedIndex },
    keys,
    idempotencyKeys,
  }
  if (options.json === true) printJson(terminal, told)
  else
    printPairs(terminal, [
      ['node', nodeId],
      ['cluster', founded.clusterId],
      ['voters', founded.voters.join(' ')],
      ['keys', String(keys)],
      ['idempotencyKeys', String(idempotencyKeys)],
      ['revisionsAbove', String(founded.index)],
    ])
  say(terminal, `${dataDir} is node ${nodeId} of a new cluster, restored from ${cluster} at index ${savedIndex}`)
  if (facts.sealedSecrets && !discardSecrets && secretFile === undefined)
    say(
      terminal,
      `the snapshot holds encrypted secrets: start the nodes with the cluster secret whose fingerprint is ${facts.secretIds?.join(' or ')}; check a file with: ${terminal.self} snapshot inspect ${shellWord(file)} --secret-file FILE`,
    )
  say(
    terminal,
    'whoever was removed after the backup is admitted again, and keys and grants that were revoked or rotated since work again: before clients connect, repeat each "person remove", "key revoke", "key rotate" and "grant revoke"',
  )
  say(terminal, 'a backup holds no audit log: keep the folder "audit" of each old data directory')
  if (facts.workflows)
    say(
      terminal,
      `webhooks, schedules and unfinished runs are restored paused; after the start, continue them with "workflow resume" and "run resume"`,
    )
  sayNext(context, file, { ...founded, discardSecrets, isFirst: clusterId === null })
  return exitCodes.done
}

type Restored = {
  readonly nodeId: NodeId
  readonly clusterId: ClusterId
  readonly voters: readonly NodeId[]
  readonly discardSecrets: boolean
  readonly isFirst: boolean
}

function sayNext(
  { terminal }: CommandContext,
  file: string,
  { nodeId, clusterId, voters, isFirst, discardSecrets }: Restored,
): void {
  const others = voters.filter((id) => id !== nodeId)
  if (others.length > 0 && isFirst) {
    say(terminal, 'next, run once on each other voter, with the same file:')
    const same = `--voters ${voters.join(',')} --cluster-id ${clusterId}${discardSecrets ? ' --discard-secrets' : ''}`
    for (const id of others)
      say(terminal, `  ${terminal.self} snapshot restore ${shellWord(file)} --data-dir DIR --node-id ${id} ${same}`)
  }
  if (others.length > 0) {
    say(
      terminal,
      'do not restore a voter again after the cluster has started: it would lose acknowledged writes; rejoin it with an empty data directory instead (quorate node replace ID)',
    )
  }
  say(terminal, `then: ${terminal.self} start --config FILE${others.length > 0 ? ' on all of them' : ''}`)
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
