/** The people who use the cluster throughout a seed: callers, an approver, and the sagas of a travel agency. */
import { connect, outcomeOf } from './callers.ts'
import { isLossNotice, isOpen } from './checks/promises.ts'
import { isRun, stateOf } from './options.ts'
import { paddingOf } from './scripts.ts'
import { grantTo } from './sign-in.ts'
import type { Stage } from './stage.ts'
import { useValues, writeValue } from './stores.ts'
import { outages } from './troubles.ts'
import { adminKey } from './world/cluster.ts'

/** Returns a function that resolves once everybody has stopped. */
export function startUsers(stage: Stage): () => Promise<unknown> {
  const { plan, cluster } = stage
  const state = { isOver: false, hasCallers: true }
  const repeat = async (everyMs: number, work: () => unknown, goesOn = () => !state.isOver): Promise<void> => {
    const random = cluster.random.fork()
    while (goesOn()) await cluster.time.sleep(everyMs / 2 + random.below(everyMs)).then(work)
  }
  // Calls are most of a seed's cost. So the users of a large team call less often, and so do those who start runs.
  const everyMs = ({ kind }) => Math.max(2000, 200 * plan.users.length) * (isRun(kind) ? 4 : 1)
  const seats = plan.users.flatMap(({ name, clients }) => clients.map((client, place) => ({ name, place, ...client })))
  const loops = seats.map((seat, index) => repeat(everyMs(seat), () => callNext(stage, clientAt(stage, seat, index))))
  // The last calls may still need the approver.
  void Promise.all(loops).then(() => (state.hasCallers = false))
  loops.push(
    repeat(
      1000,
      () => decide(stage),
      () => state.hasCallers,
    ),
  )
  loops.push(repeat(2500, () => useValues(stage)))
  const tours = []
  for (const { name } of plan.servers.filter(({ volume, userVolumes }) => volume || userVolumes))
    loops.push(repeat(1500, () => stage.troubles.isUnderWay(outages) && tours.push(tour(stage, name, tours.length))))
  return () => ((state.isOver = true), Promise.all(loops).then(() => Promise.all(tours)))
}

/**
 * A new person at a seat gets a new client. The HTTP API cannot tell a person's clients apart, so they have one `name`.
 */
function clientAt(stage: Stage, { name: user, place, server, kind }, index: number) {
  const person = stage.people[user]
  if (stage.clients[index]?.person === person) return stage.clients[index]
  const [name, state] = [kind === 'http' ? kind : index, stateOf(stage.server(server), kind)]
  const client = { index, name, place, person, server, kind, state, calls: [] }
  return (stage.clients[index] = Object.assign(client, { call: connect(stage, client) }))
}

/** A client writes and reads in turn. */
async function callNext(stage: Stage, client): Promise<void> {
  if (stage.isIdle) return
  const { person, state, calls, index, place, server, kind } = client
  const tool = calls.length % 2 === 0 ? 'put' : 'get'
  const isOwn = state === 'principal' || state === 'client' || stage.server(server).userVolumes
  const input = {
    // Where the product keeps users apart, all use the same box, and their reads with an idempotency key are identical.
    box: isOwn ? 'mine' : person.mark.replaceAll('~', ''),
    ...(tool === 'put' && { word: `${person.mark}${index}.${calls.length}`, isRisky: calls.length % 4 === 2 }),
    ...(stage.server(server).questions === 'asks' && {
      askedAs: person.mark,
      canAnswer: kind === 'editor',
      isStep: isRun(kind),
    }),
    ...(stage.server(server).results === 'large' && calls.length % 9 === 3 && { isLarge: true }),
  }
  // A key makes a call three times as costly, so most reads have none.
  const isKeyed =
    stage.plan.hasKeys && (kind === 'http' || isRun(kind) || !isOwn) && (tool === 'put' || calls.length % 6 === 3)
  // Runs and their keys pass to the next holder of a name. All other keys are the credential's, so a successor repeats
  // those.
  const holder = isRun(kind) && person.isSuccessor ? person.mark : ''
  const key = isKeyed ? `${holder}${server}-${place}-${calls.length}` : undefined
  const call = await record(stage, { client, tool, ...input }, () => client.call(tool, input, key))
  if (call.process !== undefined) announce(stage, call)
  calls.push(call)
  // Two wrong clocks can be a majority, and then expire a grant. The person connects again, as the error says.
  if (
    /grant has ended/.test(call.error?.message) &&
    person.revokedAt === undefined &&
    stage.troubles.count('clock') >= 2
  ) {
    const path = stage.mcpPath(server)
    person.tokens[path] = (await grantTo(stage, person.key, path)) ?? person.tokens[path]
  }
  // A client repeats a call that has an idempotency key if its outcome is open, and now and then one whose answer it
  // has.
  if (isKeyed && !isLossNotice(call) && (call.error ? isOpen(call) : calls.length % 5 === 4))
    await record(stage, { client, tool: 'repeat', first: call, isLarge: input.isLarge }, () =>
      client.call(tool, input, key),
    )
}

/** Emits the moments of an answered call. */
function announce(stage: Stage, { client, tool, process, via }): void {
  const { cluster, moments } = stage
  const machine = cluster.machine(process.node)
  if (tool !== 'put') return
  moments.emit(process.volume === undefined ? 'write-answered' : 'volume-written', machine)
  const isFirst = !client.calls.some((call) => call.process === process && call.tool === 'put')
  if (!isFirst || !stage.areFlawsOn || !['principal', 'client'].includes(client.state)) return
  moments.emit('new-process', machine)
  // Once these writes are acknowledged, the nodes have had their chance to record the process.
  for (const each of new Set([machine, cluster.machine(via)])) void writeValue(stage, each)
}

/** Makes a call, and keeps what the checks need to know of it. */
async function record(stage: Stage, asked, send: () => Promise<{ text?: string; error?; isNotice?; isDamaged? }>) {
  const { cluster } = stage
  const { client, tool, word, isLarge } = asked
  const began = cluster.time.elapsed
  const version = stage.versions.get(client.server)
  const outcome = await send()
  if (isLarge && outcome.text !== undefined) {
    const [head] = outcome.text.split('\n', 1)
    outcome.isDamaged = !outcome.text.startsWith(head + paddingOf(head))
    outcome.text = head
  }
  const serial = /^ok @(\d+) /.exec(outcome.text ?? '')?.[1]
  const call = {
    via: client.via,
    ...asked,
    ...outcome,
    version,
    process: stage.processes[serial],
    began,
    ended: cluster.time.elapsed,
  }
  stage.calls.push(call)
  stage.sights.push({ mark: client.person.mark, text: JSON.stringify(outcome) })
  const by = `${client.person.name} ${client.kind} ${client.index}`
  const fields = { by, via: call.via, tool: `${client.server}__${tool}`, ms: call.ended - began, word, process: serial }
  cluster.record({
    node: call.process?.node ?? '',
    level: outcome.error ? 'info' : 'debug',
    event: 'call',
    fields: { ...fields, ...outcome.error, isNotice: outcome.isNotice || undefined },
  })
  return call
}

/**
 * Writes to a volume, and then reads it through every node. Unlike a client's calls, a tour does not wait for the one
 * before.
 */
async function tour(stage: Stage, server: string, count: number): Promise<void> {
  const person = stage.people[stage.plan.users[0].name]
  const client = { index: 'on tour', person, server, kind: 'http', state: 'durable', calls: [] }
  const call = (tool: string, given: object, machine) => {
    const request = { arguments: { box: `tour-${person.mark.replaceAll('~', '')}`, ...given } }
    const send = () => stage.send(person.key, `POST /tools/${server}__${tool}/call`, request, { machine })
    return record(stage, { client, tool, ...request.arguments, via: machine.id }, async () =>
      outcomeOf((await send()).body),
    )
  }
  const { error } = await call('put', { word: `${person.mark}tour.${count}`, isRisky: false }, stage.entrance())
  // A read counts as later than a write only from the next millisecond on.
  await stage.cluster.time.sleep(1)
  if (error === undefined) await Promise.all(stage.cluster.machines.map((machine) => call('get', {}, machine)))
}

/** The approver rejects every third held write of a client, and approves the others. */
export async function decide(stage: Stage): Promise<void> {
  if (!stage.hasApprovals) return
  const { approvals = [] } = (await stage.send(adminKey, 'GET /approvals?status=pending')).body
  const decideOne = async ({ id }): Promise<void> => {
    const word = (await stage.send(adminKey, `GET /approvals/${id}`)).body.arguments?.word
    if (word === undefined) return
    const isRejected = Number(word.split('.')[1]) % 3 === 0
    if (!isRejected && !stage.approvedAt.has(word)) stage.approvedAt.set(word, stage.cluster.time.elapsed)
    const machine = stage.entrance()
    const { status } = await stage.send(
      adminKey,
      `POST /approvals/${id}/${isRejected ? 'reject' : 'approve'}`,
      {},
      { machine },
    )
    if (status === 200 && !isRejected) stage.moments.emit('approved', machine)
  }
  await Promise.all(approvals.map(decideOne))
}

/** A saga books, lets a child workflow book, fails, and must undo both. A schedule ticks beside it. */
export async function defineSagas({ cluster }: Stage): Promise<void> {
  const booking = (entry: string) => ({
    tool: 'ledger__book',
    arguments: { entry },
    idempotent: true,
    compensate: { tool: 'ledger__cancel', arguments: { entry }, idempotent: true },
  })
  await cluster.admin('POST /servers', { name: 'ledger', url: 'http://ledger.test/mcp' })
  await cluster.serverWhen('ledger', ({ isServing }) => isServing)
  await cluster.admin('PUT /workflows/leg', { steps: { seat: booking('seat ${{ inputs.id }}') } })
  const steps = {
    room: booking('room ${{ inputs.id }}'),
    leg: { workflow: 'leg', inputs: { id: '${{ inputs.id }}' }, dependsOn: ['room'] },
    pay: { tool: 'ledger__fail', idempotent: true, dependsOn: ['leg'] },
  }
  await cluster.admin('PUT /workflows/saga', { steps })
  await cluster.admin('PUT /workflows/tick', {
    schedule: '*/10 * * * * *',
    steps: {
      tick: {
        tool: 'ledger__tick',
        arguments: { run: '${{ run.id }}', scheduledAt: '${{ string(run.scheduledAt) }}' },
        idempotent: true,
      },
    },
  })
}

/**
 * Some users open the lists that could show another's calls. Runs belong to a name, so only a first holder lists those.
 */
export async function lookAround(stage: Stage): Promise<void> {
  for (const { key, mark, isSuccessor } of Object.values<{ key: string; mark: string; isSuccessor: boolean }>(
    stage.people,
  ).slice(0, 4))
    for (const list of ['calls', 'approvals', 'credentials', 'tools', ...(isSuccessor ? [] : ['runs'])])
      stage.sights.push({ mark, text: (await stage.send(key, `GET /${list}`)).text })
}
