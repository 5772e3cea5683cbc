/**
 * What happens to the cluster while its users work. Events overlap, and each resolves once it has undone itself. The product may
 * refuse an event; only the promises are checked. `meet` notes which servers an event has really concerned.
 */
import * as machines from './machines.ts'
import * as people from './people.ts'
import { operatorKey, type Stage } from './stage.ts'
import { outages } from './troubles.ts'
import { adminKey } from './world/cluster.ts'
import type { SeededRandom } from './world/time.ts'

export type EventContext = { stage: Stage; random: SeededRandom; meet: (servers: readonly { name: string }[]) => void }

const patchOf = ({ transport }, version: string) =>
  transport === 'http' ? { url: `http://boxes.test/${version}` } : { env: { VERSION: version } }

function rolloutOf(stage: Stage, { name }, id: number | null | undefined) {
  const hasEnded = async () => {
    const { rollout, updating, install } = (await stage.send(adminKey, `GET /servers/${name}`)).body
    return (
      rollout?.id >= (id ?? 0) &&
      rollout.status !== 'running' &&
      !updating &&
      (install?.status ?? 'failed') === 'failed'
    )
  }
  return stage.cluster.time.until(hasEnded, 120_000, 1000)
}

/** Sends a request for each registered server, and waits for the end of its rollout. */
async function changeServers({ stage, meet }: EventContext, kind: string, requestOf, key = adminKey): Promise<void> {
  const change = async (server): Promise<void> => {
    const { status, body } = await stage.send(key, ...(requestOf(server) as [string, object]))
    if (status < 500) meet([server])
    if (status === 200 && !body.rolloutId && !body.resolving && !body.install) return
    // Without an id, a follower's view from before the request would pass for the end of its rollout.
    if (!body.rolloutId) await stage.cluster.time.sleep(1000)
    await rolloutOf(stage, server, body.rolloutId)
  }
  const registered = stage.plan.servers.filter(({ source }) => source === 'api')
  await stage.withNewRelease(() =>
    Promise.all(registered.map((server) => stage.troubles.during(kind, [server.name], () => change(server)))),
  )
}

/** Writes every node's file, and reloads them one after another. */
async function reload({ stage, meet }: EventContext, sections: object): Promise<void> {
  const { cluster, troubles } = stage
  meet(stage.plan.servers)
  for (const config of [cluster.config, ...cluster.machines.map((machine) => machine.config)])
    Object.assign(config, structuredClone(sections))
  await troubles.during(
    'reload',
    stage.plan.servers.map(({ name }) => name),
    async () => {
      for (const machine of cluster.machines) {
        const isReloaded = async () =>
          (await stage.send(adminKey, 'POST /config/reload', {}, { machine })).status === 200
        await cluster.time.until(async () => !cluster.machines.includes(machine) || isReloaded(), 120_000, 1000)
      }
      await cluster.time.sleep(8000)
    },
  )
}

const planned = {
  update(context: EventContext) {
    const version = String(context.random.uint32())
    return changeServers(context, 'update', (server) => [`PATCH /servers/${server.name}`, patchOf(server, version)])
  },
  /**
   * Only an active user's process can prove a personal server, and the update of a server that is not running has no rollout. If the
   * bad version has passed in either way, the operator takes it back.
   */
  async 'bad-update'(context: EventContext) {
    const { stage } = context
    await changeServers(context, 'bad-update', (server) => [`PATCH /servers/${server.name}`, patchOf(server, 'bad')])
    for (const server of stage.plan.servers.filter(({ source }) => source === 'api')) {
      const { rollout } = (await stage.insist(adminKey, `GET /servers/${server.name}`)).body
      const mend = async () => {
        const { body } = await stage.insist(adminKey, `PATCH /servers/${server.name}`, patchOf(server, 'mended'))
        await rolloutOf(stage, server, body.rolloutId)
      }
      const hadNoGate = rollout.status === 'none' && stage.troubles.within(Infinity, outages)
      if (hadNoGate || (server.credential === 'personal' && rollout.status !== 'rolled-back'))
        await stage.withNewRelease(() => stage.troubles.during('unproven', [server.name], mend))
    }
  },
  async rollback(context: EventContext) {
    await planned.update({ ...context, meet: () => undefined })
    await changeServers(context, 'update', ({ name }) => [`POST /servers/${name}/rollback`, {}])
  },
  restart: (context: EventContext) =>
    changeServers(context, 'update', ({ name }) => [`POST /servers/${name}/restart`, { rolling: true }]),
  /** An operator who is no admin tries to make a server show them its credential. */
  operator(context: EventContext) {
    const patch = (server) =>
      server.transport === 'http'
        ? patchOf(server, 'operator')
        : { args: [...(server.code === 'package' ? ['-y', 'boxes'] : []), 'operator'] }
    return changeServers(context, 'update', (server) => [`PATCH /servers/${server.name}`, patch(server)], operatorKey)
  },
  /** The file's servers get a new version, and the rules for all servers a further path. */
  reload(context: EventContext) {
    const { stage, random } = context
    for (const { name } of stage.plan.servers) stage.fileVersions.set(name, String(random.uint32()))
    const registry = { ...stage.cluster.config.registry, allowPaths: [`/srv/${random.uint32()}`] }
    return stage.withNewRelease(() => reload(context, { ...stage.fileSections(), registry }))
  },
  'policy-change'(context: EventContext) {
    const { stage } = context
    for (const [name, kind] of stage.policies)
      stage.policies.set(name, { none: 'approval', approval: 'deny', deny: 'none' }[kind])
    return reload(context, stage.fileSections())
  },
  /** Somebody else gets a key with a user's name. */
  async revoke({ stage, random, meet }: EventContext) {
    const user = random.pick(stage.plan.users)
    const person = stage.people[user.name]
    if (person.revokedAt !== undefined) return
    person.revokedAt = stage.cluster.time.elapsed
    await stage.insist(adminKey, `DELETE /keys/${user.name}`)
    meet(user.clients.map(({ server }) => stage.server(server)))
    await stage.hire(user, { isSuccessor: true })
  },
  rotate: people.rotate,
  invite: people.invite,
  /** No call for longer than the time after which a server sleeps. */
  async idle({ stage, meet }: EventContext) {
    meet(stage.plan.servers)
    stage.isIdle = true
    await stage.troubles.during('idle', [], () => stage.cluster.time.sleep(9000))
    stage.isIdle = false
  },
  async 'raise-level'({ stage, meet }: EventContext) {
    const { cluster } = stage
    await cluster.waitFor(
      'the new level',
      async () => (await stage.send(adminKey, 'POST /upgrade/finalize', {})).status === 200,
      300_000,
    )
    meet(stage.plan.servers)
  },
  drain: machines.drain,
  grow: machines.grow,
  shrink: machines.shrink,
}

const faults = {
  kill: (context: EventContext) => machines.takeDown(context, 'one', (machine) => machine.kill()),
  'power-cut': (context: EventContext) => machines.takeDown(context, 'one', (machine) => machine.cutPower()),
  terminate: (context: EventContext) => machines.takeDown(context, 'one', (machine) => machine.terminate()),
  'kill-all': (context: EventContext) => machines.takeDown(context, 'all', (machine) => machine.cutPower()),
  'stop-all': (context: EventContext) => machines.takeDown(context, 'all', (machine) => machine.terminate()),
  cascade: machines.cascade,
  partition: machines.partition,
  freeze: machines.freeze,
  'lost-disk': machines.loseDisk,
  'clock-jump': machines.jumpClock,
  /** The kernel ends every process of the servers on one machine. */
  'servers-crash'(context: EventContext) {
    const { stage } = context
    const machine = machines.pickHost(context)
    return stage.troubles.during('crash', [machine.id], async () =>
      [...machine.children].forEach((child) => child.exit(137)),
    )
  },
}

export const events = { ...planned, ...faults }
export const plannedNames = Object.keys(planned)
export const faultNames = Object.keys(faults)
