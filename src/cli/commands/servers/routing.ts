/** `quorate routing`: inspect replicas, breakers and resource usage. */
import type { Command } from 'commander'
import { routingShow, routingUsage } from '../../../features/servers/routing/operations.ts'
import type { Amounts } from '../../../model/server/routing-policy.ts'
import type { View } from '../../../operations/operation.ts'
import { onward, type CommandContext } from '../../command.ts'
import { verbsOf, type Invocation } from '../../node-command.ts'
import { printRows } from '../../printers/printers.ts'
import { say } from '../../printers/terminal.ts'
import { durationText } from '../../printers/run-printers.ts'

export function addRouting(program: Command, context: CommandContext): void {
  const routing = program.command('routing').description('inspect load balancing, circuit breakers and admission')
  const verb = verbsOf(routing, context)
  verb('show <server>', "show a server's strategy, and the state of its replicas and endpoints", show)
  verb('usage', 'show the calls and resources in use on each node', usage)
}

async function show({ terminal, client, options, report }: Invocation, name: string): Promise<void> {
  report(await client.call(routingShow, { name }), (body) => {
    say(terminal, `strategy: ${body.strategy}${preferenceTexts[body.prefers ?? 'none']}${exceptionText(body)}`)
    const rows = body.replicas.flatMap((replica) => [
      { ...replica, endpoint: '-', measuredBy: body.measuredBy },
      ...replica.endpoints.map((each) => ({
        ...each,
        node: replica.node,
        measuredBy: replica.node,
        distanceMs: undefined,
        endpoint: `${each.index} (${each.tier})`,
      })),
    ])
    printRows(terminal, rows, [
      { title: 'NODE', text: (row) => row.node },
      { title: 'ENDPOINT', text: (row) => row.endpoint },
      { title: 'HEALTH', text: (row) => row.health },
      { title: 'BREAKER', text: (row) => row.breaker },
      { title: 'ACTIVE', text: (row) => String(row.active) },
      { title: 'ATTEMPTS', text: (row) => String(row.attempts) },
      { title: 'LATENCY', text: (row) => (row.latencyMs === null ? '-' : `${row.latencyMs.toFixed(1)} ms`) },
      { title: 'REASON', text: (row) => row.reason || '-' },
      { title: 'MEASURED BY', text: (row) => row.measuredBy ?? '-' },
      { title: 'AGE', text: (row) => (row.latencyAgeMs === undefined ? '-' : durationText(row.latencyAgeMs)) },
      { title: 'DISTANCE', text: (row) => (row.distanceMs === undefined ? '-' : `${row.distanceMs.toFixed(1)} ms`) },
    ])
    const command = onward(terminal, options, `history show latency_p95 --server ${name} --since 6h`)
    say(terminal, `a node measures only its own calls since it started; for those of all nodes, see: ${command}`)
  })
}

const preferenceTexts = {
  local: " only if this node's own replica cannot take the call",
  near: ' among the nearest replicas',
  none: '',
} as const

/** The calls that the strategy does not decide. */
function exceptionText({ affinity, isolation }: View<typeof routingShow.output>): string {
  if (affinity === 'principal') return ", but each principal's calls stay on one replica"
  if (isolation === 'session') return ", but each session's calls stay on one replica"
  return affinity === 'auto' ? ', but the calls of a session or a workflow run stay on one replica' : ''
}

async function usage({ terminal, client, report }: Invocation): Promise<void> {
  report(await client.call(routingUsage, {}), (body) => {
    printRows(terminal, body.nodes, [
      { title: 'NODE', text: (row) => row.node },
      { title: 'ACTIVE', text: (row) => String(row.active) },
      { title: 'QUEUED', text: (row) => String(row.queued) },
      { title: 'REFUSED', text: (row) => String(row.refused) },
      { title: 'RESOURCES', text: (row) => resourcesText(row.inUse, row.capacity) },
    ])
    if (body.unreachable.length > 0) say(terminal, `no answer from ${body.unreachable.join(', ')}`)
  })
}

function resourcesText(inUse: Amounts, capacity: Amounts): string {
  const texts = Object.keys({ ...capacity, ...inUse }).map((name) => {
    const format = (amount: number): string =>
      name === 'memory' ? `${Math.round(amount / 2 ** 20)}MiB` : String(amount)
    const limit = capacity[name]
    return `${name}=${format(inUse[name] ?? 0)}${limit === undefined ? '' : `/${format(limit)}`}`
  })
  return texts.join(' ') || '-'
}
