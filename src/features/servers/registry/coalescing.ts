/**
 * How long to collect changes before a pass over all servers. The interval grows with the cost of the pass, so that
 * changing N servers takes time in proportion to N. A small cluster does not wait.
 */
export function coalescingMs(servers: number): number {
  return Math.min(1000, Math.floor(servers / 20) * 10)
}
