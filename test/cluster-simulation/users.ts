/** The people who use the cluster throughout a seed: callers, an approver, and the sagas of a travel agency. */
import { connect } from './callers.ts'
import { stateOf } from './plan.ts'
import type { Stage } from './stage.ts'
import { adminKey } from './world/cluster.ts'

/** Returns a function that resolves once everybody has stopped. */
export function startUsers(stage: Stage): () => Promise<unknown> {
  const { plan, cluster } = stage
  const state = { isOver: false }
  const repeat = async (everyMs: number, work: () => Promise<unknown>): Promise<void> => {
    const random = cluster.random.fork()
    while (!state.isOver) await cluster.time.sleep(everyMs / 2 + random.below(everyMs)).then(work)
  }
  // Calls are most of a seed's cost. So the users of a large team call less often, and so do those who start runs.
  const everyMs = ({ kind }) =>
    Math.max(1500, 100 * plan.users.length) * (['workflow', 'one-off'].includes(kind) ? 3 : 1)
  const seats = plan.users.flatMap(({ name, clients }) => clients.map((client) => ({ name, ...client })))
  const loops = seats.map((seat, index) => repeat(everyMs(seat), () => callNext(stage, clientAt(stage, seat, index))))
  loops.push(repeat(1000, () => approve(stage)))
  return () => ((state.isOver = true), Promise.all(loops))
}

/** A new person at a seat gets a new client. */
function clientAt(stage: Stage, { name, server, kind }, index: number) {
  const person = stage.people[name]
  if (stage.clients[index]?.person === person) return stage.clients[index]
  const client = { index, person, server, kind, state: stateOf(stage.server(server), kind), calls: [] }
  return (stage.clients[index] = Object.assign(client, { call: connect(stage, client) }))
}

/** A client writes and reads in turn. */
async function callNext(stage: Stage, client): Promise<void> {
  if (stage.isIdle) return
  const { cluster } = stage
  const { person, state, calls, index } = client
  const tool = calls.length % 2 === 0 ? 'put' : 'get'
  // Where the product keeps users apart, all use the same box, and their keyed reads are identical.
  const box = state === 'principal' || state === 'client' ? 'mine' : person.mark.replaceAll('~', '')
  const input =
    tool === 'put' ? { word: `${person.mark}${index}.${calls.length}`, isRisky: calls.length % 4 === 2 } : {}
  const began = cluster.time.elapsed
  const outcome = await client.call(tool, { box, ...input }, `${client.server}-${index % 2}-${calls.length}`)
  const call = { client, tool, ...input, ...outcome, began, ended: cluster.time.elapsed }
  calls.push(call)
  stage.calls.push(call)
  stage.sights.push({ mark: person.mark, text: JSON.stringify(outcome) })
  const fields = { by: `${person.name} ${client.kind}`, tool: `${client.server}__${tool}`, ms: call.ended - began }
  const level = outcome.error ? 'info' : 'debug'
  cluster.record({
    node: '',
    level,
    event: 'call',
    fields: { ...fields, ...input, ...outcome.error, isNotice: outcome.isNotice || undefined },
  })
}

export async function approve(stage: Stage): Promise<void> {
  if (!stage.hasApprovals) return
  const { approvals = [] } = (await stage.send(adminKey, 'GET /approvals?status=pending')).body
  await Promise.all(approvals.map(({ id }) => stage.send(adminKey, `POST /approvals/${id}/approve`, {})))
}

export function startSagas(stage: Stage) {
  const start = () => stage.send(adminKey, 'POST /workflows/saga/runs', { inputs: { id: stage.cluster.random.uuid() } })
  return Promise.all([start(), start()])
}

/** A saga books, lets a child workflow book, fails, and must undo both. A schedule ticks beside it. */
export async function defineSagas({ cluster }: Stage): Promise<void> {
  const booking = (entry: string) => ({
    tool: 'ledger__book',
    arguments: { entry },
    idempotent: true,
    compensate: { tool: 'ledger__cancel', arguments: { entry }, idempotent: true },
  })
  await cluster.admin('PUT /workflows/leg', { steps: { seat: booking('seat ${{ inputs.id }}') } })
  const steps = {
    room: booking('room ${{ inputs.id }}'),
    leg: { workflow: 'leg', inputs: { id: '${{ inputs.id }}' }, dependsOn: ['room'] },
    pay: { tool: 'ledger__fail', idempotent: true, dependsOn: ['leg'] },
  }
  await cluster.admin('PUT /workflows/saga', { steps })
  await cluster.admin('PUT /workflows/tick', {
    schedule: '*/5 * * * * *',
    steps: { tick: { tool: 'ledger__tick', idempotent: true } },
  })
}

/** Some users open the lists that could show another's calls. Runs belong to a name, so only a first holder lists those. */
export async function lookAround(stage: Stage): Promise<void> {
  for (const { key, mark, isSuccessor } of Object.values<{ key: string; mark: string; isSuccessor: boolean }>(
    stage.people,
  ).slice(0, 4))
    for (const list of ['calls', 'approvals', 'credentials', 'tools', ...(isSuccessor ? [] : ['runs'])])
      stage.sights.push({ mark, text: (await stage.send(key, `GET /${list}`)).text })
}
