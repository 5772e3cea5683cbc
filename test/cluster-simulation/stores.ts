/**
 * The clients of what the cluster stores: values, settings and runs. `checks/stored.ts` checks their reads. The writes
 * of values also show from outside which nodes reach a majority, which `checks/contact.ts` relies on.
 */
import type { EventContext } from './events.ts'
import type { Store, StoreWrite } from './history.ts'
import type { Stage } from './stage.ts'
import { adminKey } from './world/cluster.ts'
import type { Machine } from './world/machine.ts'

/** Sends a request as the admin. `request` is its part of the history. */
async function send(stage: Stage, machine: Machine, route: string, body?: object, headers = {}) {
  const began = stage.cluster.time.elapsed
  const answer = await stage.send(adminKey, route, body, { machine, headers })
  return { ...answer, request: { via: machine.id, began, ended: stage.cluster.time.elapsed } }
}

function outcomeOf(status: number): StoreWrite['outcome'] {
  if (status >= 200 && status < 300) return 'acknowledged'
  return status === 503 || (status >= 400 && status < 500) ? 'refused' : 'unknown'
}

/**
 * Writes a new value through this node. Every fifth write has an idempotency key, and is repeated through another node.
 */
export async function writeValue(stage: Stage, machine: Machine): Promise<void> {
  if (machine.node === null) return
  const name = `v${(stage.valueCount += 1)}`
  const isKeyed = stage.valueCount % 5 === 0
  const put = (via: Machine) =>
    send(stage, via, `PUT /kv/${name}`, { value: 1 }, isKeyed ? { 'idempotency-key': name } : {})
  const { status, body, request } = await put(machine)
  const write: StoreWrite = { ...request, store: 'kv', name, outcome: outcomeOf(status), revisions: [] }
  stage.writes.push(write)
  if (write.outcome !== 'acknowledged') return
  stage.moments.emit('value-stored', machine)
  if (!isKeyed) return
  await stage.cluster.time.sleep(3000)
  const repeat = await put(stage.entrance())
  if (outcomeOf(repeat.status) === 'acknowledged') write.revisions.push(body.revision, repeat.body.revision)
}

const acknowledgedIn = ({ writes }: Stage, store: Store): StoreWrite[] =>
  writes.filter((write) => write.store === store && write.outcome === 'acknowledged')

async function readOne(stage: Stage, machine: Machine, { store, name }: StoreWrite): Promise<void> {
  const { status, request } = await send(stage, machine, `GET /${store}/${name}`)
  if (status === 200 || status === 404)
    stage.reads.push({ ...request, store, only: name, found: status === 200 ? [name] : [] })
}

/**
 * Writes through every node. During the faults, it also asks each for the newest value, which a node that is behind
 * lacks.
 */
export function useValues(stage: Stage): void {
  const newest = acknowledgedIn(stage, 'kv').at(-1)
  for (const machine of stage.cluster.machines) {
    const isBehind = stage.writes.findLast(({ via }) => via === machine.id)?.name !== newest?.name
    if (stage.areFlawsOn && newest !== undefined && isBehind) void readOne(stage, machine, newest)
    void writeValue(stage, machine)
  }
}

async function readSettings(stage: Stage, machine: Machine) {
  const { status, body, request } = await send(stage, machine, 'GET /settings')
  if (status !== 200) return undefined
  const roles = body.stored['auth.roles'] ?? {}
  stage.reads.push({ ...request, store: 'settings', found: Object.keys(roles) })
  return { roles, revision: body.revision }
}

/** Two admins each add a role to the stored settings at once. */
export async function storeSettings({ stage, random, meet }: EventContext): Promise<void> {
  const addRole = async (name: string): Promise<void> => {
    const machine = stage.entrance()
    const stored = await readSettings(stage, machine)
    if (stored === undefined) return
    const change = { sections: { 'auth.roles': { ...stored.roles, [name]: {} } }, ifRevision: stored.revision }
    const { status, request } = await send(stage, machine, 'PATCH /settings', change)
    stage.writes.push({ ...request, store: 'settings', name, outcome: outcomeOf(status) })
    if (status !== 200) return
    meet(stage.plan.servers)
    stage.moments.emit('setting-stored', machine)
  }
  await Promise.all([addRole(`role-${random.uint32()}`), addRole(`role-${random.uint32()}`)])
}

export async function startSaga(stage: Stage): Promise<void> {
  const machine = stage.entrance()
  const inputs = { id: stage.cluster.random.uuid() }
  const { body, request } = await send(stage, machine, 'POST /workflows/saga/runs', { inputs })
  if (body.id === undefined) return
  stage.writes.push({ ...request, store: 'runs', name: body.id, outcome: 'acknowledged' })
  stage.moments.emit('run-accepted', machine)
}

/** Reads everything back from a cluster that has recovered. */
export async function readStores(stage: Stage): Promise<void> {
  const { machines, time } = stage.cluster
  for (const machine of machines) {
    const [began, found] = [time.elapsed, []]
    for (let query = ''; query !== null;) {
      const page = await stage.cluster.admin(`GET /kv?limit=1000${query}`, undefined, { machine })
      found.push(...page.entries.map(({ key }) => key))
      query = page.entries.length === 1000 ? `&after=${found.at(-1)}` : null
    }
    stage.reads.push({ store: 'kv', found, via: machine.id, began, ended: time.elapsed })
    await readSettings(stage, machine)
  }
  for (const run of acknowledgedIn(stage, 'runs')) await readOne(stage, stage.entrance(), run)
}
