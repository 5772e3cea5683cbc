/** Measures in one process what it costs to resolve a tool's name and choose its replica. */
import { Attempts } from '../../../src/mcp/calls/attempts.ts'
import { buildCatalog } from '../../../src/mcp/routing/catalog.ts'
import { View } from '../../../src/mcp/routing/view.ts'
import type { NodeId } from '../../../src/model/ids.ts'
import { toJsonText } from '../../../src/std/json/json-text.ts'
import { indexed, member, offer, replica, tools } from '../../../test/mcp/routing/replicas.ts'
import { routingOver } from '../../../test/mcp/routing/router-under-test.ts'

const toolsPerServer = 50

/** Returns a function that makes that many choices, spread over all tools, and returns the nanoseconds per choice. */
export function choiceTimer(toolCount: number): (choices: number) => number {
  const nodes = ['n1', 'n2', 'n3']
  const listed = offer({ tools: tools(...Array.from({ length: toolsPerServer }, (_, at) => `tool${at}`)) })
  const replicas = Array.from({ length: toolCount / toolsPerServer }, (_, at) =>
    nodes.map((node) => replica({ server: `server${at}`, node, offer: listed })),
  ).flat()
  const state = indexed({
    catalogVersion: 1,
    members: () => nodes.map((node) => member(node)),
    replicas: () => replicas,
  })
  const { router } = routingOver(
    new View({ self: 'n1' as NodeId, state, reachable: () => true, draining: () => false, liveness: () => 'alive' }),
  )
  const listing = buildCatalog(replicas).all.tools
  const names = listing.entries.map(({ name }) => name)
  return (choices) => {
    const startedAt = performance.now()
    for (let at = 0; at < choices; at += 1) {
      const tool = listing.find(names[(at * 7919) % toolCount] ?? '')
      if (tool === undefined) throw new Error('the catalog lacks a tool')
      const route = router.of(tool.server)
      const target = route.choose(
        new Attempts({ method: 'tools/call', params: toJsonText({ name: tool.own }) }, route, null),
        0,
      )
      if (target instanceof Error) throw target
    }
    return ((performance.now() - startedAt) * 1e6) / choices
  }
}
