/** Prints the plan of a drain. */
import type { DrainPlan } from '../../features/cluster/membership/schemas.ts'
import { printRows } from './printers.ts'
import { oneLine, say, warn, type Terminal } from './terminal.ts'

/** The plan as data, for `--dry-run`. */
export function printDrainPlan(terminal: Terminal, node: string, { moves, unavailable, losesData }: DrainPlan): void {
  const rows = Object.entries({ moves, unavailable, 'loses data': losesData }).flatMap(([effect, servers]) =>
    servers.map((each) => ({ ...each, effect })),
  )
  if (rows.length === 0) return say(terminal, `draining ${node} would move no server and take none down`)
  printRows(terminal, rows, [
    { title: 'SERVER', text: ({ server }) => server },
    { title: 'EFFECT', text: ({ effect }) => effect },
    { title: 'REASON', text: ({ reason }) => reason, max: 400 },
  ])
}

/** The plan as messages, before a drain. The reason of a move is either a destination or a sentence. */
export function announceDrainPlan(terminal: Terminal, { moves, unavailable, losesData }: DrainPlan): void {
  for (const { server, reason } of moves)
    say(terminal, oneLine(`server ${server} moves${reason.startsWith('to ') ? '' : ':'} ${reason}`))
  for (const { server, reason } of unavailable)
    warn(terminal, oneLine(`server ${server} becomes unavailable: ${reason}`))
  for (const { server, reason } of losesData) warn(terminal, oneLine(`server ${server} loses data: ${reason}`))
}
