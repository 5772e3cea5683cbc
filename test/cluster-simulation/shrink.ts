/** Makes a failing plan smaller, one change at a time, for as long as the same check still fails. */
import { allowed, serverOptions } from './options.ts'
import type { Plan } from './plan.ts'

export async function shrink(failing: Plan, fails: (plan: Plan) => Promise<boolean>): Promise<Plan> {
  let plan = failing
  for (let hasShrunk = true; hasShrunk;) {
    hasShrunk = false
    for (let index = 0; index < simpler(plan).length;) {
      const candidate = simpler(plan)[index]
      if (await fails(candidate)) [plan, hasShrunk] = [candidate, true]
      else index += 1
    }
  }
  return plan
}

/** The largest cuts come first. */
function simpler(plan: Plan): Plan[] {
  const { servers, users, planned, mixed } = plan
  const withoutEach = (list) => list.map((_, index) => list.toSpliced(index, 1))
  const halvesOf = (events) => {
    const inOrder = events.toSorted((a, b) => a.at - b.at)
    return [inOrder.slice(0, events.length >> 1), inOrder.slice(events.length >> 1)]
  }
  const withServers = (kept) => {
    const isKept = ({ server }) => kept.some(({ name }) => name === server)
    const rest = users.map((user) => ({ ...user, clients: user.clients.filter(isKept) }))
    return { servers: kept, users: rest.filter(({ clients }) => clients.length > 0) }
  }
  const plainer = servers.flatMap((server, index) =>
    Object.entries(serverOptions).flatMap(([name, [plain]]) => {
      const changed = allowed({ ...server, [name]: plain })
      return changed[name] === server[name] ? [] : { servers: servers.with(index, changed) }
    }),
  )
  const changes = [
    ...(mixed.length > 1 ? [{ mixed: [] }] : []),
    ...(planned.length > 1 ? [{ planned: [] }] : []),
    ...(mixed.length > 3 ? halvesOf(mixed).map((half) => ({ mixed: half })) : []),
    ...(planned.length > 3 ? halvesOf(planned).map((half) => ({ planned: half })) : []),
    ...(users.length > 6 ? [{ users: users.slice(0, users.length / 2) }] : []),
    ...(servers.length > 1 ? withoutEach(servers).map(withServers) : []),
    ...withoutEach(mixed).map((rest) => ({ mixed: rest })),
    ...withoutEach(planned).map((rest) => ({ planned: rest })),
    ...(plan.hasSagas ? [{ hasSagas: false }] : []),
    ...(plan.hasKeys ? [{ hasKeys: false }] : []),
    ...(plan.nodes > 3 ? [{ nodes: 3 }] : []),
    ...(users.length > 2 && users.length <= 6 ? withoutEach(users).map((rest) => ({ users: rest })) : []),
    ...plainer,
  ]
  return changes.map((change) => ({ ...plan, ...change })).filter((each) => each.users.length > 0)
}
