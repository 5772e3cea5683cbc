/** `quorate snapshot`: save the state to a file, inspect the file, or restore a new cluster from it. */
import type { Command } from 'commander'
import { OperatingError } from '../../../model/operating-error.ts'
import type { SnapshotFacts } from '../../../features/cluster/backup/snapshot-file.ts'
import { snapshotSave } from '../../../features/cluster/backup/operations.ts'
import { printsJson, type CommandContext, type NodeOptions } from '../../command.ts'
import { exitCodes, type ExitCode } from '../../exit-codes.ts'
import { verbsOf, type Invocation } from '../../node-command.ts'
import { readSecretFile } from '../../offline/input.ts'
import { refuseForeignLinks } from '../../offline/owner.ts'
import { printJson, printPairs } from '../../printers/printers.ts'
import { say, shellWord, type Terminal } from '../../printers/terminal.ts'
import { warnIfIncomplete } from './incomplete-snapshot.ts'
import { addRestore } from './snapshot-restore.ts'

type SaveOptions = NodeOptions & { readonly stale?: boolean; readonly force?: boolean }
type InspectOptions = NodeOptions & { readonly secretFile?: string }

export function addSnapshot(program: Command, context: CommandContext): void {
  const snapshot = program.command('snapshot').description('back up and restore cluster state')
  const verb = verbsOf(snapshot, context)
  verb('save <file>', 'save a consistent snapshot to a file and verify it', save)
    .option('--stale', "save this node's possibly outdated state (works without a quorum)")
    .option('--force', 'overwrite an existing file')
  printsJson(snapshot.command('inspect <file>').description('verify and summarize a snapshot file (offline)'))
    .option('--secret-file <file>', "verify that this cluster secret decrypts the snapshot's stored secrets")
    .action((file: string, options: InspectOptions) => context.run(() => inspect(context, file, options)))
  addRestore(snapshot, context)
}

async function save({ terminal, client, options }: Invocation<SaveOptions>, file: string): Promise<void> {
  refuseForeignLinks(file)
  const consistency = options.stale === true ? 'stale' : undefined
  const { writeSnapshotFile } = await import('../../../features/cluster/backup/snapshot-file.ts')
  const parts = client.download(snapshotSave, { consistency }, { waitMs: encodeMsMax, silenceMs })
  const saved = await writeSnapshotFile({ file, parts, replace: options.force === true }).catch((error: unknown) => {
    const isUnconfirmed = error instanceof OperatingError && withoutQuorum.has(error.code) && options.stale !== true
    if (isUnconfirmed) say(terminal, "--stale saves this node's own state, which may lack the newest writes")
    throw error
  })
  const { facts, keptAs } = saved
  print(terminal, options, { file, ...facts })
  warnIfIncomplete(terminal, facts)
  if (keptAs !== null) say(terminal, `the complete backup that had this name is now ${keptAs}`)
  if (facts.missing === undefined)
    say(
      terminal,
      `saved and verified; copy it to another machine; next: ${terminal.self} snapshot inspect ${shellWord(file)}`,
    )
  else if (options.stale === true) say(terminal, 'a node that is down may have that data; save again when it is back')
}

/** A node encodes its whole state before it sends the first byte. */
const encodeMsMax = 300_000
const silenceMs = 30_000
const withoutQuorum: ReadonlySet<string> = new Set(['no-leader', 'no-quorum'])

async function inspect(context: CommandContext, file: string, options: InspectOptions): Promise<ExitCode> {
  const { readSnapshotFile } = await import('../../../features/cluster/backup/snapshot-file.ts')
  const { facts, image } = await readSnapshotFile(file)
  print(context.terminal, options, { file, ...facts })
  warnIfIncomplete(context.terminal, facts)
  if (options.secretFile === undefined) return exitCodes.done
  const { verifySecret } = await import('../../../features/cluster/backup/restore.ts')
  verifySecret(image, await readSecretFile(options.secretFile))
  const verdict = facts.missing === undefined ? 'the snapshot can be restored' : 'the rest can be restored'
  say(context.terminal, `${verdict} with the secret in ${options.secretFile}`)
  return exitCodes.done
}

function print(terminal: Terminal, options: NodeOptions, told: SnapshotFacts & { file: string }): void {
  if (options.json === true) return printJson(terminal, told)
  const { time, voters, learners, missing, ...others } = told
  const pairs = Object.entries({
    ...others,
    time: new Date(time).toISOString(),
    voters: voters.join(' '),
    learners: learners.join(' ') || '-',
    ...(missing && { missing: missing.join(', ') }),
  })
  return printPairs(
    terminal,
    pairs.map(([name, value]) => [name, String(value)] as const),
  )
}
