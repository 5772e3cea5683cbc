import { isCounted, type Assignment, type PlanInput, type PlanServer } from './model.ts'
import { NodePool, type Search } from './node-pool.ts'

/** For each node, the replicas that the planner could not place elsewhere if that node alone were lost. */
export function headroom(input: Pick<PlanInput, 'nodes' | 'servers' | 'placements'>): NodeHeadroom[] {
  const pool = new NodePool(input)
  const hosted = new Map<string, Hosted[]>(input.nodes.map(({ id }) => [id, []]))
  for (const server of input.servers) {
    const counted = input.placements.get(server.name)?.assignments.filter(isCounted) ?? []
    const nodes = new Set(counted.map(({ node }) => node))
    for (const assignment of counted) hosted.get(assignment.node)?.push({ server, assignment, nodes })
  }
  return [...hosted].map(([lost, replicas]) => {
    const unplaced: NodeHeadroom['unplaced'] = []
    const undo: (() => void)[] = []
    for (const { server, assignment, nodes } of replicas) {
      const search: Search = {
        siblings: [...nodes].filter((node) => node !== lost),
        skip: ({ id }) => (id === lost ? 'lost' : nodes.has(id) ? 'already has a replica' : null),
      }
      const target = pool.best(server, search)
      if (target === undefined) {
        unplaced.push({ server: server.name, remaining: nodes.size - 1, reason: pool.explain(server, search) })
        continue
      }
      const moved = [{ ...assignment, node: target.id }]
      pool.account(server, moved, 1)
      undo.push(() => pool.account(server, moved, -1))
    }
    for (const step of undo) step()
    return { node: lost, replicas: replicas.length, fits: unplaced.length === 0, unplaced }
  })
}

type Hosted = { readonly server: PlanServer; readonly assignment: Assignment; readonly nodes: ReadonlySet<string> }

export type NodeHeadroom = {
  readonly node: string
  readonly replicas: number
  readonly fits: boolean
  /** `remaining` is the number of replicas that the server would still have. */
  readonly unplaced: { readonly server: string; readonly remaining: number; readonly reason: string }[]
}
