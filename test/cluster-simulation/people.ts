/** Events that concern people and their keys. */
import { connect } from './callers.ts'
import type { EventContext } from './events.ts'
import { outsiderKey, type Stage } from './stage.ts'
import { writeValue } from './stores.ts'
import { moves } from './troubles.ts'
import { adminKey } from './world/cluster.ts'

export const drawKey = (random): string => `qk1.${random.bytes(32).toString('base64url')}`

export const tokenOf = (link: string): string => /qi1\.[\w-]+/.exec(link)[0]

/** Repeats a request until a node gives a verdict. Unlike `stage.insist`, it takes 401 for one. */
function verdictOf({ stage }: EventContext, key: string | null, route: string, body: object) {
  const ask = async () => {
    const answer = await stage.send(key, route, body)
    return ![0, 503, 504].includes(answer.status) && answer
  }
  return stage.cluster.waitFor(`an answer to ${route}`, ask, 300_000)
}

/** Asks for a write that must be refused, because of a change that was acknowledged at `since` or at any time. */
async function tryToWrite(stage: Stage, client, random, why: string, since?: number): Promise<void> {
  const [word, began] = [`forbidden.${random.uint32()}`, stage.cluster.time.elapsed]
  await connect(stage, client)('put', { box: 'nobody', word, isRisky: false })
  const what = `at ${began / 1000} s, the write of a ${client.kind} client with ${why}`
  stage.forbidden.push({ what, word, since, began, via: client.via })
}

export const revoke = (context: EventContext) => dismiss(context, '/keys/')

export const remove = (context: EventContext) => dismiss(context, '/people/key:')

/**
 * A user loses their key, and somebody else gets one with that name. The former holder's clients try again before and
 * after that.
 */
async function dismiss({ stage, random, meet }: EventContext, path: string): Promise<void> {
  const { time } = stage.cluster
  const user = random.pick(stage.plan.users)
  const person = stage.people[user.name]
  if (person.revokedAt !== undefined) return
  person.revokedAt = time.elapsed
  const clients = stage.clients.filter((client) => client?.person === person).map((client) => ({ ...client }))
  const { machine } = await stage.insist(adminKey, `DELETE ${path}${user.name}`)
  const since = time.elapsed
  stage.dismissedAt.set(person.mark, since)
  stage.moments.emit('person-removed', machine)
  meet(user.clients.map(({ server }) => stage.server(server)))
  const tryAgain = () =>
    Promise.all(clients.map((client) => tryToWrite(stage, { ...client }, random, 'a revoked key', since)))
  await Promise.all(stage.cluster.machines.map((each) => Promise.race([writeValue(stage, each), time.sleep(1000)])))
  // A frozen node carries out an abandoned removal when it thaws, and that would remove the successor.
  if (since - person.revokedAt >= 10_000 && stage.troubles.between(person.revokedAt, since, ['freeze'])) {
    await stage.cluster.waitFor('the thaw', () => !stage.troubles.isUnderWay(['freeze']), 300_000)
    await time.sleep(5000)
  }
  await Promise.all([tryAgain(), stage.hire(user, { isSuccessor: true })])
  // If every node misses the time in which the name has no key, the successor takes the sessions over.
  if (!stage.troubles.between(person.revokedAt, Infinity, ['down']))
    stage.revokedSessions.push(...clients.flatMap(({ session }) => session ?? []))
  await tryAgain()
}

/**
 * An outsider calls tools that its role lacks. A user tries to administer the cluster, and to use another's sessions
 * and runs.
 */
export async function overstep({ stage, random, meet }: EventContext): Promise<void> {
  const { plan } = stage
  meet(plan.servers)
  const calls = random.pick(plan.users).clients.map(({ server, kind }) => {
    const person = { key: outsiderKey, tokens: { [stage.mcpPath(server)]: outsiderKey } }
    const client = { person, server, kind, index: 'outsider' }
    if (kind === 'workflow') stage.forbiddenWorkflows.add(`${server}-put`)
    return tryToWrite(stage, client, random, 'a role without the tool')
  })
  const user = stage.people[random.pick(plan.users).name]
  const others = stage.clients.filter((client) => client !== undefined && client.person.name !== user.name)
  const routes = ['GET /keys', 'GET /audit', 'POST /tokens', `POST /servers/${plan.servers[0].name}/restart`]
  const requests = [...routes, ...others.slice(0, 8).flatMap(({ run }) => (run ? `GET /runs/${String(run)}` : []))].map(
    async (route) => {
      const { status } = await stage.send(user.key, route, route.startsWith('POST') ? {} : undefined)
      stage.forbidden.push({ what: `${route} by ${user.name}`, status })
    },
  )
  const inSessions = others.slice(0, 8).flatMap(({ session, server, kind }) => {
    if (session === undefined) return []
    const person = { tokens: { [stage.mcpPath(server)]: user.key } }
    return tryToWrite(stage, { person, server, kind, session }, random, "another person's session")
  })
  await Promise.all([...calls, ...requests, ...inSessions])
}

/** One key opens every session that it can get, and floods a server with slow calls and large results. */
export async function greed({ stage, random, meet }: EventContext): Promise<void> {
  const { cluster, plan, troubles } = stage
  const person = await (stage.glutton ??= stage.hire({ name: 'glutton', signIn: 'key', clients: [] }))
  const server = random.pick(plan.servers)
  meet([server])
  const open = async (key: string): Promise<boolean> => {
    const params = { protocolVersion: '2025-11-25', capabilities: {}, clientInfo: { name: 'greedy', version: '1' } }
    const accept = 'application/json, text/event-stream'
    const headers = { authorization: `Bearer ${key}`, 'content-type': 'application/json', accept }
    const body = JSON.stringify({ jsonrpc: '2.0', id: 1, method: 'initialize', params })
    const answer = await cluster
      .fetch('/mcp', { method: 'POST', headers, body, timeoutMs: 5000 }, stage.entrance())
      .catch(() => null)
    return answer?.status === 200
  }
  await troubles.during('greed', [], async () => {
    const beganAt = cluster.time.elapsed
    const call = connect(stage, { person, server: server.name, kind: 'http' })
    const inputs = Array.from({ length: 16 }, (_, at) => (at < 12 ? { waitMs: 3000 } : { isLarge: true }))
    const flood = Promise.all(inputs.map((input) => call('get', { box: 'empty', ...input })))
    for (let count = 0; count < stage.sessionsMax && (await open(person.key));) count += 1
    const isFirst = troubles.count('greed') === 1
    const isUndisturbed = (): boolean => !stage.hasHadFaults && !troubles.between(beganAt, Infinity, moves)
    if (isFirst && !(await open(outsiderKey)) && isUndisturbed())
      cluster.violate('shares', 'a newcomer gets no session beside a greedy key')
    await flood
  })
}

/**
 * A user changes their secret while their clients work. They stay the same person, so every promise to them still
 * holds.
 */
export async function rotate(context: EventContext): Promise<void> {
  const { stage, random, meet } = context
  const { cluster } = stage
  const user = random.pick(stage.plan.users)
  const person = stage.people[user.name]
  // A second rotation would end the first overlap, and the calls that still use it.
  if (person.revokedAt !== undefined || person.hasRotated) return
  person.hasRotated = true
  const [old, newKey] = [person.key, drawKey(random)]
  const { status } = await verdictOf(context, old, `POST /keys/${user.name}/rotate`, { newKey, overlapMs: 1_800_000 })
  if (status !== 200) return
  const knows = async (machine) => (await cluster.send(newKey, 'GET /whoami', undefined, { machine })).status === 200
  for (const machine of cluster.machines) await cluster.time.until(() => knows(machine), 2000)
  person.key = newKey
  for (const [path, token] of Object.entries(person.tokens)) if (token === old) person.tokens[path] = newKey
  meet(user.clients.map(({ server }) => stage.server(server)))
}

/** Three people race for one link. */
export async function invite(context: EventContext): Promise<void> {
  const { stage, random, meet } = context
  const name = `guest-${random.uint32()}`
  const created = await stage.send(adminKey, 'POST /invitations', { name, roles: ['client'] })
  if (created.status !== 201) return
  meet(stage.plan.servers)
  const token = tokenOf(created.body.link)
  const accept = (newKey: string) => verdictOf(context, null, 'POST /invitation/accept', { token, newKey })
  const answers = await Promise.all([0, 1, 2].map(() => accept(drawKey(random))))
  const winners = answers.filter(({ status }) => status === 201).length
  const isUsed = answers.some(({ text }) => text.includes('has been used'))
  stage.invitations.push({ name, winners, isUsed })
}
