/**
 * What happens to the cluster while its users work. Events overlap, and each resolves once it has undone itself. The
 * product may refuse an event; only the promises are checked. `meet` notes which servers an event has really concerned.
 */
import { checkRollout } from './checks/versions.ts'
import * as machines from './machines.ts'
import { nextPolicy } from './options.ts'
import * as people from './people.ts'
import { operatorKey, type Stage } from './stage.ts'
import { storeSettings } from './stores.ts'
import { changes, outages } from './troubles.ts'
import { adminKey } from './world/cluster.ts'
import type { Machine } from './world/machine.ts'
import type { SeededRandom } from './world/time.ts'

export type EventContext = {
  stage: Stage
  random: SeededRandom
  meet: (servers: readonly { name: string }[]) => void
  /** The machine that an aimed fault hits. */
  target?: Machine
}

const patchOf = ({ transport }, version: string) =>
  transport === 'http' ? { url: `http://boxes.test/${version}` } : { env: { VERSION: version } }

/** Resolves with the rollout once it has ended, or with undefined if it does not. */
async function rolloutOf(stage: Stage, { name }, id: number | null | undefined) {
  // Without an id, a follower's view from before the request would pass for the end of its rollout.
  if (!id) await stage.cluster.time.sleep(1000)
  const hasEnded = async () => {
    const { rollout, updating, install } = (await stage.send(adminKey, `GET /servers/${name}`)).body
    const isInstalled = (install?.status ?? 'failed') === 'failed'
    return rollout?.id >= (id ?? 0) && rollout.status !== 'running' && !updating && isInstalled && rollout
  }
  return stage.cluster.time.until(hasEnded, 120_000, 1000)
}

type Change = {
  readonly kind?: string
  readonly key?: string
  readonly request: (server) => [route: string, body: object]
  /** The version that the server runs afterwards, given the one before. Null if that is open. */
  readonly version: (before: string | null, server) => string | null
}

/** Sends a request for each registered server, and waits for the end of its rollout. */
async function changeServers(
  { stage, meet }: EventContext,
  { kind = 'update', key = adminKey, request, version }: Change,
) {
  const send = async (server) => {
    const began = stage.cluster.time.elapsed
    const noteEnd = (end: string): void => {
      if (kind === 'bad-update')
        stage.badRollouts.push({ server: server.name, status: end, began, ended: stage.cluster.time.elapsed })
    }
    const { status, body } = await stage.send(key, ...request(server))
    if (status < 500) meet([server])
    if (status === 200 && !body.rolloutId && !body.resolving && !body.install) {
      noteEnd('none')
      return undefined
    }
    const rollout = await rolloutOf(stage, server, body.rolloutId)
    if (status !== 200 || !body.rolloutId || rollout?.id !== body.rolloutId) return undefined
    noteEnd(rollout.status)
    return rollout
  }
  const change = async (server): Promise<void> => {
    const [beganAt, wanted] = [stage.cluster.time.elapsed, version(stage.versions.get(server.name), server)]
    stage.versions.set(server.name, null)
    const rollout = await stage.troubles.during(kind, [server.name], () => send(server))
    if (checkRollout(stage, server, { kind, beganAt, rollout })) stage.versions.set(server.name, wanted)
  }
  await stage.withNewRelease(() => Promise.all(stage.plan.servers.filter(({ source }) => source === 'api').map(change)))
}

const patch =
  (body: (server) => object) =>
  (server): [string, object] => [`PATCH /servers/${server.name}`, body(server)]
const unchanged = (before: string | null): string | null => before

/** A version that starts nowhere. If every node is sure to try it, it may fail on only one of them. */
function badVersionOf({ stage, random }: EventContext, server): string {
  const { transport, replicas, users, start, credential, sleep, device } = server
  const isEverywhere = transport === 'stdio' && (replicas === 'all' || users === 'spread') && start !== 'one-machine'
  const isTried = credential !== 'personal' && !sleep && !device
  const isStable =
    !stage.areFlawsOn && !stage.plan.planned.some(({ name }) => ['drain', 'shrink', 'grow'].includes(name))
  return isEverywhere && isTried && isStable ? `bad-on-${random.pick(stage.cluster.machines).id}` : 'bad'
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
    return changeServers(context, { request: patch((server) => patchOf(server, version)), version: () => version })
  },
  /**
   * A personal server without a user cannot be tried, and the update of a server that is not running has no rollout. If
   * the bad version may have passed in either way, the operator takes it back. The check `bad-version` decides whether
   * it was allowed to.
   */
  async 'bad-update'(context: EventContext) {
    const { stage } = context
    const beganAt = stage.cluster.time.elapsed
    await changeServers(context, {
      kind: 'bad-update',
      request: patch((server) => patchOf(server, badVersionOf(context, server))),
      version: unchanged,
    })
    for (const server of stage.plan.servers.filter(({ source }) => source === 'api')) {
      const { rollout } = (await stage.insist(adminKey, `GET /servers/${server.name}`)).body
      const mend = async () => {
        stage.versions.set(server.name, null)
        const [route, repair] = [`PATCH /servers/${server.name}`, patchOf(server, 'mended')]
        const { body } = await stage.insist(adminKey, route, repair)
        // The repair of an exclusive server can have a canary phase, in which a random crash brings the bad version
        // back.
        const mayFail = server.flaw === 'crashes' && (server.exclusive || server.volume)
        if ((await rolloutOf(stage, server, body.rolloutId))?.status === 'rolled-back' && mayFail)
          await stage.insist(adminKey, `${route}?force=true`, repair)
      }
      // A node that is cut off still shows an earlier rollout, so the answer to the update counts too.
      const answer = stage.badRollouts.find((each) => each.server === server.name && each.began >= beganAt)
      const mayHaveBeenDown = stage.troubles.hasBegun(outages) || (stage.areFlawsOn && server.flaw === 'crashes')
      const hadNoGate = [rollout.status, answer?.status].includes('none') && mayHaveBeenDown
      if (hadNoGate || (server.credential === 'personal' && rollout.status !== 'rolled-back'))
        await stage.withNewRelease(() => stage.troubles.during('unproven', [server.name], mend))
    }
  },
  async rollback(context: EventContext) {
    const { versions, troubles, cluster } = context.stage
    const [earlier, beganAt] = [new Map(versions), cluster.time.elapsed]
    await planned.update({ ...context, meet: () => undefined })
    // Another change may have come between the update and its rollback.
    const isNext = (name: string): boolean => troubles.all(changes, name).filter(({ to }) => to >= beganAt).length === 1
    await changeServers(context, {
      request: ({ name }) => [`POST /servers/${name}/rollback`, {}],
      version: (before, { name }) => (isNext(name) ? before && earlier.get(name) : null),
    })
  },
  restart: (context: EventContext) =>
    changeServers(context, {
      request: ({ name }) => [`POST /servers/${name}/restart`, { rolling: true }],
      version: unchanged,
    }),
  /** Changes a key that only the node reads, which is no reason for any user to lose state. */
  tune(context: EventContext) {
    const { random } = context
    const keys = random.pick([{ timeoutMs: random.between(14_000, 16_000) }, { queueMax: random.between(200, 300) }])
    return changeServers(context, { kind: 'tune', request: patch(() => keys), version: unchanged })
  },
  /** An operator who is no admin tries to make a server show them its credential. */
  operator(context: EventContext) {
    const body = (server) =>
      server.transport === 'http'
        ? patchOf(server, 'operator')
        : { args: [...(server.code === 'package' ? ['-y', 'boxes'] : []), 'operator'] }
    const version = (before, { transport }) => (transport === 'http' ? 'operator' : before)
    return changeServers(context, { key: operatorKey, request: patch(body), version })
  },
  /** The file's servers get a new version, and the rules for all servers a further path. */
  reload(context: EventContext) {
    const { stage, random } = context
    for (const { name, source } of stage.plan.servers) {
      stage.fileVersions.set(name, String(random.uint32()))
      if (source === 'file') stage.versions.set(name, null)
    }
    const registry = { ...stage.cluster.config.registry, allowPaths: [`/srv/${random.uint32()}`] }
    return stage.withNewRelease(() => reload(context, { ...stage.fileSections(), registry }))
  },
  'policy-change'(context: EventContext) {
    const { stage } = context
    for (const [name, kind] of stage.policies) stage.policies.set(name, nextPolicy[kind])
    return stage.troubles.during('policy', [], () => reload(context, stage.fileSections()))
  },
  revoke: people.revoke,
  'remove-person': people.remove,
  'store-settings': storeSettings,
  overstep: people.overstep,
  greed: people.greed,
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
    await stage.troubles.during('upgrade', [], () =>
      cluster.waitFor(
        'the new level',
        async () => (await stage.send(adminKey, 'POST /upgrade/finalize', {})).status === 200,
        300_000,
      ),
    )
    meet(stage.plan.servers)
  },
  'cpu-shortage': machines.starve,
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
