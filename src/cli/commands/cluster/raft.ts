/** `quorate raft`: inspect one node's view of consensus, and change the leader or the members. */
import type { Command } from 'commander'
import { OperatingError } from '../../../model/operating-error.ts'
import type { ApiClient } from '../../../api/client/client.ts'
import {
  raftStatus,
  raftTransfer,
  raftAddLearner,
  raftPromote,
  raftRemove,
} from '../../../features/cluster/membership/operations.ts'
import { fieldText, listOf, objectOf } from '../../client.ts'
import { onward, type CommandContext, type NodeOptions } from '../../command.ts'
import { verbsOf, type Invocation } from '../../node-command.ts'
import { autopilotPairs } from '../../printers/member-printers.ts'
import { printPairs, printRows, type Column } from '../../printers/printers.ts'
import { addRecover } from './raft-recover.ts'
import { say, type Terminal } from '../../printers/terminal.ts'

type Row = Readonly<Record<string, unknown>>
type RemoveOptions = NodeOptions & { readonly force?: true }
type LearnerOptions = NodeOptions & { readonly address?: string; readonly promote?: boolean }

export function addRaft(program: Command, context: CommandContext): void {
  const raft = program.command('raft').description('manage Raft leadership and voters')
  const verb = verbsOf(raft, context)
  verb('status', "show a node's role, term, log, Raft configuration and autopilot's plan", status)
  verb('transfer [id]', 'transfer leadership (default: to the most up-to-date voter)', transfer)
  verb('add-learner <id>', 'add a non-voting member', addLearner)
    .option('--promote', 'promote the learner once it has caught up')
    .option('--address <host:port>', "the node's Raft address, if it cannot find the cluster through cluster.join")
  verb('promote <id>', 'promote a learner to voter', promote)
  verb('remove <id>', 'remove a voter or learner and its replicas', remove).option(
    '--force',
    'remove it even if it may hold a needed copy of stored data',
  )
  addRecover(raft, context)
}

async function status({ terminal, client, report }: Invocation): Promise<void> {
  report(await client.call(raftStatus, {}), (body) => {
    const view = objectOf(body)
    const ids = (name: string): string => (Array.isArray(view[name]) ? view[name].map(String).join(' ') : '') || '-'
    printPairs(terminal, [
      ...numbers.map((name) => [name, fieldText(view, name)] as const),
      ...idLists.map((name) => [name, ids(name)] as const),
      ...autopilotPairs(view['autopilot']),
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
async function transfer({ terminal, client, options, report }: Invocation, to: string | undefined): Promise<void> {
  const answer = await askLeader(terminal, client, { to })
  report(answer, `${answer.leader} is now the leader; next: ${onward(terminal, options, 'raft status')}`)
}

/** Leadership may move between requests. */
const asksMax = 3

async function askLeader(
  terminal: Terminal,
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
  say(terminal, `asking the leader, at ${address}`)
  const leader = client.at(address)
  try {
    return await askLeader(terminal, leader, { ...what, asks: asks + 1 })
  } finally {
    await leader.close()
  }
}

async function addLearner(invocation: Invocation<LearnerOptions>, id: string): Promise<void> {
  const { address, promote } = invocation.options
  const becomes = promote === true ? 'becomes a voter once it has caught up' : 'is a learner'
  const body = await invocation.client.call(raftAddLearner, { id, address, promote })
  reportChange(invocation, body, `added ${id}, which ${becomes}`)
}

async function promote(invocation: Invocation, id: string): Promise<void> {
  reportChange(invocation, await invocation.client.call(raftPromote, { id }), `${id} is a voter`)
}

async function remove(invocation: Invocation<RemoveOptions>, id: string): Promise<void> {
  const body = await invocation.client.call(raftRemove, { id, force: invocation.options.force })
  reportChange(invocation, body, `removed ${id}, whose process may be stopped now`)
}

function reportChange({ terminal, options, report }: Invocation, body: unknown, done: string): void {
  report(body, `${done}; next: ${onward(terminal, options, 'raft status')}`)
}
