import { Router, type RouterOptions } from '../../../src/mcp/routing/router.ts'
import type { View } from '../../../src/mcp/routing/view.ts'
import { defaultRoutingPolicy } from '../../../src/model/server/routing-policy.ts'
import { Random } from '../../../src/std/random.ts'
import { WaitingCalls } from '../../../src/mcp/calls/waiting-calls.ts'

/** The options that Dispatch needs for routing over a view, with the default policy unless overridden. */
export function routingOver(view: View, options: Partial<RouterOptions> = {}) {
  const random = new Random(1)
  const router = new Router({
    view,
    policyOf: () => defaultRoutingPolicy,
    capacityOf: () => null,
    headroomOf: () => 1,
    breakerChanged: () => undefined,
    distanceTo: () => undefined,
    setsStrategy: () => false,
    callsOtherHost: () => false,
    random,
    ...options,
  })
  return { waiting: new WaitingCalls(), view, router, random }
}
