/** `quorate raft`: inspect one node's view of consensus, and change the leader or the members. */
import type { Command } from 'commander'
import { OperatingError } from '../../model/operating-error.ts'
import type { ApiClient } from '../../api/client/client.ts'
import {
  raftStatus,
  raftTransfer,
  raftAddLearner,
  raftPromote,
  raftRemove,
} from '../../features/cluster/membership/operations.ts'
import { fieldText, listOf, objectOf } from '../client.ts'
import { onward, talksToNode, withClient, type CommandContext, type NodeOptions } from '../command.ts'
import type { ExitCode } from '../exit-codes.ts'
import { printJson, printPairs, printRows, type Column } from '../printers/printers.ts'
import { addRecover } from './raft-recover.ts'
import { say } from '../printers/terminal.ts'

type Row = Readonly<Record<string, unknown>>
type RemoveOptions = NodeOptions & { readonly force?: true }
type LearnerOptions = NodeOptions & { readonly address?: string; readonly promote?: boolean }

export function addRaft(program: Command, context: CommandContext): void {
  const raft = program.command('raft').description('manage Raft leadership and voters')
  talksToNode(raft.command('status').description("show a node's role, term, log and Raft configuration")).action(
    (options: NodeOptions) => context.run(() => status(context, options)),
  )
  talksToNode(
    raft.command('transfer [id]').description('transfer leadership (default: to the most up-to-date voter)'),
  ).action((id: string | undefined, options: NodeOptions) => context.run(() => transfer(context, id, options)))
  talksToNode(raft.command('add-learner <id>').description('add a non-voting member'))
    .option('--promote', 'promote the learner once it has caught up')
    .option('--address <host:port>', "the node's Raft address, if it cannot find the cluster through cluster.join")
    .action((id: string, options: LearnerOptions) => context.run(() => addLearner(context, id, options)))
  talksToNode(raft.command('promote <id>').description('promote a learner to voter')).action(
    (id: string, options: NodeOptions) => context.run(() => promote(context, id, options)),
  )
  talksToNode(raft.command('remove <id>').description('remove a voter or learner and its replicas'))
    .option('--force', 'remove it even if it may hold a needed copy of stored data')
    .action((id: string, options: RemoveOptions) => context.run(() => remove(context, id, options)))
  addRecover(raft, context)
}

function status(context: CommandContext, options: NodeOptions): Promise<ExitCode> {
  const { terminal } = context
  return withClient(context, options, async (client) => {
    const body = await client.call(raftStatus, {})
    if (options.json === true) return printJson(terminal, body)
    const view = objectOf(body)
    const ids = (name: string): string => (Array.isArray(view[name]) ? view[name].map(String).join(' ') : '') || '-'
    printPairs(terminal, [
      ...numbers.map((name) => [name, fieldText(view, name)] as const),
      ...idLists.map((name) => [name, ids(name)] as const),
    ])
    const isTerminal = terminal.stdout.isTTY === true
    const progress = listOf(body, 'progress')
    if (progress.length === 0) return
    if (isTerminal) terminal.stdout.write('\n')
    printRows(terminal, progress, isTerminal ? columns : [{ title: '', text: () => 'progress' }, ...columns])
  })
}

const numbers = [
  'id',
  'clusterId',
  'role',
  'term',
  'leader',
  'commitIndex',
  'appliedIndex',
  'lastIndex',
  'firstIndex',
  'snapshotIndex',
  'configurationCommitted',
] as const
const idLists = ['voters', 'votersOutgoing', 'learners', 'promotable'] as const

const columns: readonly Column<Row>[] = [
  { title: 'NODE', text: (row) => fieldText(row, 'id') },
  { title: 'MATCH', text: (row) => fieldText(row, 'matchIndex') },
  { title: 'STATE', text: (row) => (row['recovering'] === true ? 'recovering' : fieldText(row, 'state')) },
  { title: 'ACTIVE', text: (row) => (row['active'] === true ? 'yes' : 'no') },
]

/** Only the leader can transfer leadership, so a follower's redirect is followed. */
function transfer(context: CommandContext, to: string | undefined, options: NodeOptions): Promise<ExitCode> {
  const { terminal } = context
  return withClient(context, options, async (client) => {
    const answer = await askLeader(context, client, { to })
    if (options.json === true) printJson(terminal, answer)
    else say(terminal, `${answer.leader} is now the leader; next: ${onward(terminal, options, 'raft status')}`)
  })
}

/** Leadership may move between requests. */
const asksMax = 3

async function askLeader(
  context: CommandContext,
  client: ApiClient,
  what: { readonly to: string | undefined; readonly asks?: number },
): Promise<{ readonly leader: string }> {
  const { to, asks = 1 } = what
  let address: unknown
  try {
    return await client.call(raftTransfer, { to })
  } catch (error) {
    if (error instanceof OperatingError && error.code === 'not-leader') address = error.details?.['address']
    if (typeof address !== 'string' || asks === asksMax) throw error
  }
  say(context.terminal, `asking the leader, at ${address}`)
  const leader = client.at(address)
  try {
    return await askLeader(context, leader, { ...what, asks: asks + 1 })
  } finally {
    await leader.close()
  }
}

function addLearner(context: CommandContext, id: string, options: LearnerOptions): Promise<ExitCode> {
  const { address, promote } = options
  const becomes = promote === true ? 'becomes a voter once it has caught up' : 'is a learner'
  return change(context, options, {
    send: (client) => client.call(raftAddLearner, { id, address, promote }),
    done: `added ${id}, which ${becomes}`,
  })
}

function promote(context: CommandContext, id: string, options: NodeOptions): Promise<ExitCode> {
  return change(context, options, {
    send: (client) => client.call(raftPromote, { id }),
    done: `${id} is a voter`,
  })
}

function remove(context: CommandContext, id: string, options: RemoveOptions): Promise<ExitCode> {
  return change(context, options, {
    send: (client) => client.call(raftRemove, { id, force: options.force }),
    done: `removed ${id}, whose process may be stopped now`,
  })
}

type Change = {
  readonly send: (client: ApiClient) => Promise<unknown>
  readonly done: string
}

function change(context: CommandContext, options: NodeOptions, { send, done }: Change): Promise<ExitCode> {
  const { terminal } = context
  return withClient(context, options, async (client) => {
    const body = await send(client)
    if (options.json === true) printJson(terminal, body)
    else say(terminal, `${done}; next: ${onward(terminal, options, 'raft status')}`)
  })
}
