/** Which policy the nodes' files gave a server, and when. */
import type { History } from '../history.ts'
import { nextPolicy } from '../options.ts'

/** `replacedBy` is the reload that brought the next policy, node after node. */
type Period = { policy: string; replacedBy?: { from: number; to: number } }

/** The server's policies up to this time, oldest first. */
export function policiesUntil(history: History, server: string, at: number): Period[] {
  const periods: Period[] = [{ policy: history.server(server).policy }]
  for (const reload of history.troubles.all(['policy']).filter(({ from }) => from <= at)) {
    const last = periods.at(-1)
    last.replacedBy = reload
    periods.push({ policy: nextPolicy[last.policy] })
  }
  return periods
}
