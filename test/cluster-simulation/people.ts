/** Events that concern keys and invitations. Below their feature level, the cluster refuses them. */
import type { EventContext } from './events.ts'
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

/** A user changes their secret while their clients work. They stay the same person, so every promise to them still holds. */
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
  if (winners !== Number(isUsed))
    stage.cluster.violate(
      'invitation',
      `${winners} got a key for the link of ${name}: ${answers.map(({ status }) => status).join()}`,
    )
}
