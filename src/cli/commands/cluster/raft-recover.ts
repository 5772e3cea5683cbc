/**
 * `quorate raft recover`: shows what a stopped node has stored after its cluster lost quorum and, on explicit
 * confirmation, bootstraps a new cluster from it. It prints the plan, what will be lost, the result and the next steps.
 */
import { existsSync } from 'node:fs'
import type { Command } from 'commander'
import { clusterCertificateFile } from '../../../config/cluster-certificate.ts'
import { joinsByLink } from '../../../config/origin.ts'
import type { Founded } from '../../../features/cluster/backup/bootstrap-files.ts'
import type { SurvivorFacts } from '../../../features/cluster/backup/lost-quorum.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { printsJson, type CommandContext } from '../../command.ts'
import { fileOf } from '../../config-file.ts'
import { exitCodes, type ExitCode } from '../../exit-codes.ts'
import { plainAddress, probeLeaders } from './leader-probe.ts'
import { printJson, printPairs } from '../../printers/printers.ts'
import { oneLine, say, shellWord, unlessInterrupted, type Terminal } from '../../printers/terminal.ts'
import { trustedCa } from '../../cluster-address.ts'
import { asOwner, type Owner } from '../../offline/owner.ts'
import { openStoppedNode } from '../../offline/stopped-node.ts'
import { adminSelf, selfWithSameFiles } from '../../machine-login.ts'

type RecoverOptions = {
  readonly config?: string
  readonly dataDir?: string
  readonly peer?: readonly string[]
  readonly forceNewCluster?: boolean
  readonly yes?: boolean
  readonly json?: boolean
}

export function addRecover(raft: Command, context: CommandContext): void {
  printsJson(
    raft.command('recover').description('inspect a stopped node after quorum loss, or rebuild the cluster from it'),
  )
    .option('--config <file>', "the node's configuration file (default: cluster.yaml)")
    .option('--data-dir <dir>', "the node's data directory (overrides node.dataDir; needs no configuration file)")
    .option('--peer <url>', 'HTTP address of another node to check for a leader (repeatable)', collect)
    .option('--force-new-cluster', 'create a new cluster from this node; writes that it never received are lost')
    .option('--yes', 'skip the confirmation prompt')
    .action((options: RecoverOptions) => context.run(() => recover(context, options)))
}

function collect(url: string, before: readonly string[] = []): readonly string[] {
  return [...before, url]
}

/** The node's data directory, and what its configuration adds if there is one. */
type Place = {
  readonly dataDir: string
  readonly owner: Owner
  readonly isService: boolean
  readonly clusterName: string | null
  readonly join: readonly string[]
  readonly startArguments: string
  /** The node is from `quorate create` or `quorate join`. */
  readonly joinsByLink: boolean
}

async function placeOf({ env }: Terminal, { config: file, dataDir }: RecoverOptions): Promise<Place> {
  const startArguments = [
    ...(file === undefined ? [] : [`--config ${shellWord(file)}`]),
    ...(dataDir === undefined ? [] : [`--data-dir ${shellWord(dataDir)}`]),
  ].join(' ')
  const hasOnlyDataDir = file === undefined && dataDir !== undefined
  const { keys, ...node } = await openStoppedNode(env, {
    file: hasOnlyDataDir ? null : fileOf(file),
    dataDir,
    needs: [],
  })
  const own = [keys.listen.peer, keys.advertise.peer].map(plainAddress)
  return {
    ...node,
    clusterName: hasOnlyDataDir ? null : keys.cluster.name,
    join: keys.cluster.join.filter((address) => !own.includes(plainAddress(address))),
    startArguments,
    joinsByLink: hasOnlyDataDir ? existsSync(clusterCertificateFile(node.dataDir)) : joinsByLink(keys, node.configFile),
  }
}

async function recover(context: CommandContext, options: RecoverOptions): Promise<ExitCode> {
  const { terminal } = context
  const place = await placeOf(terminal, options)
  const { dataDir, owner } = place
  const isForced = options.forceNewCluster === true
  if (isForced) {
    const { finishBootstrap } = await import('../../../features/cluster/backup/bootstrap-files.ts')
    const finished = await asOwner(owner, () => finishBootstrap(dataDir))
    if (finished !== null) {
      say(terminal, 'completed an interrupted recovery')
      return report(context, options, { place, founded: finished, others: null })
    }
  }
  const { Survivor } = await import('../../../features/cluster/backup/lost-quorum.ts')
  const survivor = await asOwner(owner, () => Survivor.open(dataDir))
  try {
    if (options.json !== true || !isForced) show(terminal, options, survivor.facts)
    if (!isForced) return advise(context, place, survivor.facts)
    sayPlan(terminal, place, survivor.facts)
    await refuseIfLeaderExists(terminal, { place, options, facts: survivor.facts })
    if (options.yes !== true) await confirm(terminal, place, survivor.facts)
    const others = otherMembers(survivor.facts).length
    const founded = await asOwner(owner, () => survivor.found())
    return await report(context, options, { place, founded, others })
  } finally {
    await asOwner(owner, () => survivor.close())
  }
}

function show(terminal: Terminal, options: RecoverOptions, facts: SurvivorFacts): void {
  if (options.json === true) return printJson(terminal, facts)
  const { doubts, others, voters, learners, nodeId, ...figures } = facts
  printPairs(terminal, [
    ['node', nodeId],
    ...Object.entries(figures).map(([name, value]) => [name, String(value)] as const),
    ['voters', voters.join(' ')],
    ['learners', learners.join(' ') || '-'],
    ...others.map(({ id, addresses }) => ['other', `${id} ${addresses.http || '-'} ${addresses.peer || '-'}`] as const),
    ...doubts.map((sentence) => ['doubt', sentence] as const),
  ])
  return undefined
}

function advise({ terminal }: CommandContext, place: Place, facts: SurvivorFacts): ExitCode {
  const { voters, nodeId, lastIndex, committed } = facts
  const majority = Math.floor(voters.length / 2) + 1
  say(
    terminal,
    `nothing was changed. ${majority} of ${voters.join(', ')} are a quorum: if they can be started, start them`,
  )
  say(
    terminal,
    'otherwise stop all nodes, run this on each survivor and recover the one with the highest lastTerm, then the highest lastIndex; avoid a node whose report has a line "doubt", because its data is damaged or incomplete',
  )
  say(terminal, `writes acknowledged without ${nodeId} will be lost; this node cannot tell whether there are any`)
  if (lastIndex > committed) say(terminal, unknownEntries(facts))
  say(terminal, `next: ${selfWithSameFiles(terminal)} raft recover ${place.startArguments} --force-new-cluster`)
  return exitCodes.done
}

function unknownEntries({ committed, lastIndex }: SurvivorFacts): string {
  return `entries ${committed + 1} to ${lastIndex} are not known to be committed: they are kept because they may include acknowledged writes, but may also include writes reported as unknown or refused`
}

function otherMembers({ nodeId, voters, learners }: SurvivorFacts): string[] {
  return [...voters, ...learners].filter((id) => id !== nodeId)
}

function sayPlan(terminal: Terminal, place: Place, facts: SurvivorFacts): void {
  const { nodeId, keys, lastIndex, lastTerm, cluster, committed } = facts
  const names = otherMembers(facts).join(', ') || 'none known'
  const lines = [
    `THIS ABANDONS CLUSTER ${cluster} and creates a cluster with a new id from the data of node ${nodeId} alone:`,
    `- kept: ${keys} keys, as of entry ${lastIndex} of term ${lastTerm}, and the idempotency cache`,
    ...(lastIndex > committed ? [`- ${unknownEntries(facts)}`] : []),
    `- lost: every write that was acknowledged without ${nodeId}; their number is unknown`,
    ...facts.doubts.map(
      (sentence) => `- uncertain: ${sentence}; acknowledged writes that this node once had may be lost too`,
    ),
    `- ${nodeId} is the only voter; other nodes (${names}) must rejoin, and their data is not used`,
    `- the current contents of ${place.dataDir} are kept in a subdirectory`,
    `first make sure that the other nodes are stopped (${names}): an unreachable majority would continue as the old cluster`,
  ]
  for (const line of lines) say(terminal, oneLine(line))
}

async function refuseIfLeaderExists(
  terminal: Terminal,
  { place, options, facts }: { place: Place; options: RecoverOptions; facts: SurvivorFacts },
): Promise<void> {
  const objections = await probeLeaders({
    cluster: facts.cluster,
    voters: facts.voters,
    members: facts.others.map(({ id, addresses }) => ({
      id,
      http: addresses.http,
      listeners: [addresses.peer, addresses.raft].filter((address) => address !== ''),
    })),
    urls: options.peer ?? [],
    listeners: place.join,
    ca: trustedCa(terminal.env),
    apiKey: terminal.env['QUORATE_API_KEY']?.trim(),
    signal: terminal.interrupted,
  })
  if (objections.length === 0) return
  throw new OperatingError(
    'change-refused',
    `recover: the old cluster may still be running, so nothing was changed: ${objections.join('; ')}`,
  )
}

async function confirm(terminal: Terminal, { clusterName }: Place, { nodeId }: SurvivorFacts): Promise<void> {
  const word = clusterName ?? nodeId
  say(terminal, `to continue, type the ${clusterName === null ? 'id of the node' : 'name of the cluster'}, ${word}:`)
  if ((await unlessInterrupted(terminal, lineFrom(terminal.stdin))) === word) return
  throw new OperatingError(
    'bad-request',
    `recover: the confirmation did not match ${word}; nothing was changed (use --yes to skip the prompt)`,
  )
}

async function lineFrom(input: Terminal['stdin']): Promise<string> {
  let text = ''
  for await (const part of input) {
    text += typeof part === 'string' ? part : Buffer.from(part).toString('utf8')
    if (text.includes('\n') || text.length > lineLengthMax) break
  }
  return text.split('\n', 1)[0]?.trim() ?? ''
}

const lineLengthMax = 1024

async function report(
  { terminal }: CommandContext,
  options: RecoverOptions,
  { place, founded, others }: { place: Place; founded: Founded; others: number | null },
): Promise<ExitCode> {
  const { nodeId, clusterId, index, aside } = founded
  if (options.json === true) printJson(terminal, founded)
  else
    printPairs(terminal, [
      ['node', nodeId],
      ['cluster', clusterId],
      ['revisionsAbove', String(index)],
      ['before', `${place.dataDir}/${aside}`],
    ])
  const { self } = terminal
  const { joinSteps, saySteps } = await import('./restore-advice.ts')
  const { isService } = place
  const admin = adminSelf(terminal, isService)
  say(terminal, `done: ${nodeId} is the only voter of cluster ${clusterId}`)
  saySteps(terminal, [
    ['start this node:', isService ? 'sudo systemctl start quorate' : `${self} start ${place.startArguments}`],
    ...joinSteps(terminal, { others, isService, joinsByLink: place.joinsByLink }),
    ['check the cluster, and save a backup:', `${admin} status`, `${admin} snapshot save FILE`],
    [`once you have verified the data, delete ${place.dataDir}/${aside}`],
  ])
  return exitCodes.done
}
