/** The events that befall machines: faults, drains and changes of the members. */
import type { EventContext } from './events.ts'
import { relayFoundMs } from './options.ts'
import type { Stage } from './stage.ts'
import { outages } from './troubles.ts'
import { adminKey } from './world/cluster.ts'
import type { Machine } from './world/machine.ts'

/**
 * The target of an aimed fault, or else a settled member: preferably one that runs a server, and most of all one that
 * does so alone.
 */
export function pickHost({ stage, random, meet, target }: EventContext): Machine {
  const members = stage.cluster.machines.filter((machine) => !stage.inTransit.has(machine))
  const serversOn = ({ parts }: Machine) => stage.plan.servers.filter(({ name }) => parts?.servers.upstreams.has(name))
  const lotsOf = (server): number => (members.filter((each) => serversOn(each).includes(server)).length === 1 ? 10 : 2)
  const machine = members.includes(target)
    ? target
    : random.pick(
        members.flatMap((each) => [each, ...serversOn(each).flatMap((server) => Array(lotsOf(server)).fill(each))]),
      )
  meet(serversOn(machine))
  return machine
}

/** Counts the reasons for which something holds, and tells when the last has gone. */
async function counted(counts: Map<Machine, number>, machine: Machine, work: () => Promise<unknown>): Promise<boolean> {
  counts.set(machine, (counts.get(machine) ?? 0) + 1)
  await work().finally(() => counts.set(machine, counts.get(machine) - 1))
  return counts.get(machine) === 0
}

export async function takeDown(context: EventContext, which: 'one' | 'all', end: (machine: Machine) => unknown) {
  const { stage, random, meet } = context
  const { cluster, troubles } = stage
  const targets = which === 'one' ? [pickHost(context)] : [...cluster.machines]
  if (which === 'all') meet(stage.plan.servers)
  const downMs = random.pick([100, 2000, 8000, 20_000])
  const outage = async (machine: Machine): Promise<void> => {
    const laterMs = random.below(3000)
    const isLast = await counted(stage.down, machine, async () => {
      await end(machine)
      await cluster.time.sleep(downMs + laterMs)
    })
    if (isLast && cluster.machines.includes(machine) && !stage.inTransit.has(machine)) await machine.start()
  }
  await Promise.all(targets.map((machine) => troubles.during('down', [machine.id], () => outage(machine))))
}

/** A node dies. While the others take over, all die at the moment that one of them writes a file of some kind. */
export async function cascade(context: EventContext) {
  const { stage, random } = context
  const { machines, time } = stage.cluster
  const folder = random.pick(['turns', 'turns', 'turns', 'audit', 'blobs', 'volumes'])
  const end = random.pick([(machine: Machine) => machine.kill(), (machine: Machine) => machine.cutPower()])
  const downs = [takeDown(context, 'one', (machine) => machine.kill())]
  const disarm = () => machines.forEach(({ disk }) => (disk.system.onWritten = null))
  for (const { disk } of machines)
    disk.system.onWritten = (file: string) => {
      if (!file.includes(`/${folder}/`)) return
      disarm()
      downs.push(takeDown(context, 'all', end))
    }
  await time.sleep(5000)
  disarm()
  await Promise.all(downs)
}

/** Cuts off one node or a minority, or only the wire between two nodes. */
export async function partition(context: EventContext) {
  const { stage, random } = context
  const { id } = pickHost(context)
  const others = stage.cluster.machines.map((machine) => machine.id).filter((other) => other !== id)
  const shape = random.below(4)
  const side = shape === 0 && others.length > 3 ? [id, others.pop()] : [id]
  const rest = shape === 1 ? [random.pick(others)] : others
  const heal = stage.cluster.network.cut(side, rest)
  await stage.troubles.during('cut', [...side, ...rest], () =>
    stage.cluster.time.sleep(random.pick([800, 4000, 10_000, 10_000, 20_000])),
  )
  heal()
}

/**
 * Cuts the wire between two nodes before the users come, and waits for a relay. From then on it excuses nothing until
 * the faults begin. A quiet seed gets its wire back during its changes, and any other during or after its faults.
 */
export async function relayOneLink(stage: Stage): Promise<{ readonly repaired: Promise<void> }> {
  const { cluster, troubles, plan } = stage
  const { random, time } = cluster
  const first = random.pick(cluster.machines)
  const pair = [first.id, random.pick(cluster.machines.filter((each) => each !== first)).id]
  const repair = cluster.network.cut([pair[0]], [pair[1]])
  await troubles.during('unrelayed', pair, () => time.sleep(relayFoundMs))
  await time.sleep(relaySettlesMs)
  const wait = async (): Promise<void> => {
    if (plan.isQuiet) return time.sleep(random.below(10_000))
    await time.until(() => stage.hasHadFaults, Infinity, 50)
    await troubles.during('cut', pair, () => time.sleep(random.pick([10_000, 30_000, 50_000])))
  }
  return { repaired: wait().then(repair) }
}

/** Until the replicas that the cut has displaced are back. */
const relaySettlesMs = 20_000

export async function freeze(context: EventContext) {
  const machine = pickHost(context)
  const { stage, random } = context
  const thaw = machine.freeze()
  await stage.troubles.during('freeze', [machine.id], () => stage.cluster.time.sleep(random.pick([800, 4000, 15_000])))
  thaw()
  stage.networkChanged()
}

/** Other programs take most of the CPU of every machine. */
export async function starve({ stage, random, meet }: EventContext) {
  const { machines, time } = stage.cluster
  const [beganAt, ms] = [time.elapsed, random.pick([5000, 15_000])]
  meet(stage.plan.servers)
  for (const machine of machines) {
    const before = machine.cpuWaitMs
    machine.cpuWaitMs = () => before() + Math.min(ms, time.elapsed - beganAt) / 2
    machine.process?.starve(ms)
  }
  await stage.troubles.during('starve', [], () => time.sleep(ms))
}

/** Half of the jumps hit the leader, whose clock stamps the log. */
export async function jumpClock(context: EventContext) {
  const { stage, random, meet } = context
  const leader = stage.cluster.machines.find(({ parts }) => parts?.isLeader())
  const machine = (random.below(2) === 0 && leader) || pickHost(context)
  const byMs = random.pick([3_600_000, 3_600_000, 720_000, -720_000, 5000])
  meet(stage.plan.servers)
  machine.clockOffsetMs += byMs
  await stage.troubles.during('clock', [machine.id], () => stage.cluster.time.sleep(random.pick([3000, 15_000])))
  machine.clockOffsetMs -= byMs
}

async function memberOf(stage: Stage, id: string) {
  const { members } = (await stage.send(adminKey, 'GET /members')).body
  return members === undefined ? undefined : (members.find((each) => each.id === id && each.raft !== 'none') ?? null)
}

const isStuck = (member): boolean => member?.drainWaitsFor?.some((each) => each.isStuck) === true

/** One drain or change of the members at a time, as an operator would do them. */
function inTurn(stage: Stage, work: () => Promise<void>): Promise<void> {
  return (stage.maintenance = stage.maintenance.then(work))
}

export const drain = (context: EventContext) =>
  inTurn(context.stage, async () => {
    const { stage } = context
    const machine = pickHost(context)
    const { time } = stage.cluster
    let member
    const isOver = async () => {
      member = await memberOf(stage, machine.id)
      return member?.draining === 'drained' || isStuck(member)
    }
    const work = async () => {
      await stage.insist(adminKey, `POST /nodes/${machine.id}/drain`, {})
      if (
        !(await time.until(isOver, 120_000, 1000)) &&
        !stage.troubles.between(time.elapsed - 120_000, Infinity, [...outages, 'clock'])
      )
        stage.cluster.violate(
          'drain',
          `the drain of ${machine.id} neither ends nor says why: ${JSON.stringify(member)}`,
        )
      // Long enough to tell a false status from a late one, where the new node lacks a program.
      const restMs = stage.plan.servers.some(({ start }) => start === 'one-machine') ? 25_000 : 3000
      await stage.troubles.during(member?.draining === 'drained' ? 'drained' : 'drain', [machine.id], () =>
        time.sleep(restMs),
      )
      await stage.insist(adminKey, `DELETE /nodes/${machine.id}/drain`)
      await time.until(() => stage.cluster.isReady(machine), 60_000)
    }
    await stage.troubles.during('drain', [machine.id], () => counted(stage.away, machine, work))
  })

/** Joins with a new token until the node is ready. Another event may kill it meanwhile, or have moved its clock. */
async function admit(stage: Stage, machine: Machine, { isMember = false } = {}): Promise<void> {
  const { cluster } = stage
  stage.inTransit.add(machine)
  const isIn = async () => {
    if (!machine.isRunning && !stage.down.get(machine))
      await (isMember ? machine.start() : cluster.join(machine)).catch(() => undefined)
    return cluster.isReady(machine)
  }
  await stage.troubles.during('members', [machine.id], () => cluster.waitFor(`${machine.id} to join`, isIn, 300_000))
  stage.inTransit.delete(machine)
}

/** Two nodes, so that autopilot promotes them. */
export const grow = ({ stage, meet }: EventContext) =>
  inTurn(stage, async () => {
    meet(stage.plan.servers)
    for (let count = 0; count < 2 && stage.cluster.machines.length < Math.max(5, stage.plan.nodes + 1); count += 1)
      await admit(stage, stage.cluster.addMachine({}))
  })

const isLeaving = ({ cluster }: Stage, { id }: Machine): boolean =>
  cluster.lines.some(({ node, event }) => node === id && event === 'node-leaving')

/** A removal that has begun goes on after a cancellation. The CLI also watches the members to find that out. */
const isRemovedSoon = (stage: Stage, { id }: Machine): Promise<boolean> =>
  stage.cluster.time.until(async () => (await memberOf(stage, id)) === null, 10_000, 1000)

/** A node leaves. Three remain, so that a later fault keeps the quorum. */
export const shrink = (context: EventContext) =>
  inTurn(context.stage, async () => {
    const { stage } = context
    const { cluster } = stage
    if (cluster.machines.length === 3) await admit(stage, cluster.addMachine({}))
    const machine = pickHost(context)
    let member
    const startIfDown = async () => {
      if (!machine.isRunning && machine.ending === null && !stage.down.get(machine)) await machine.start()
    }
    // The quorum that a request waits for may need this very node.
    const insist = async (route: string, body?: unknown) => {
      const answer = stage.insist(adminKey, route, body)
      while ((await Promise.race([answer, cluster.time.sleep(5000)])) === undefined) await startIfDown()
      return answer
    }
    const isOver = async () => {
      await startIfDown()
      member = await memberOf(stage, machine.id)
      return member === null || isStuck(member)
    }
    stage.inTransit.add(machine)
    await stage.troubles.during('members', [machine.id], async () => {
      const { status } = await insist(`POST /nodes/${machine.id}/leave`, {})
      // An earlier attempt may have been accepted. A node that is stopping drains too, so only its next state shows
      // whether one was.
      const isRefused = () => status !== 200 && member?.draining === 'no'
      const what = () => `${machine.id} to leave: ${JSON.stringify(member)}`
      await cluster.waitFor(what, async () => (await isOver()) || isRefused(), 300_000)
      // That attempt may also still be applied, so even a refused leave is cancelled.
      const cancel = async () => (await insist(`DELETE /nodes/${machine.id}/drain`)).status === 200
      const isKept = member !== null && ((await cancel()) || isRefused())
      if (isKept && !(isLeaving(stage, machine) && (await isRemovedSoon(stage, machine))))
        return admit(stage, machine, { isMember: true })
      await cluster.time.until(() => !machine.isRunning, 30_000)
      machine.kill()
      cluster.machines.splice(cluster.machines.indexOf(machine), 1)
    })
  })

/** The operator follows the manual: remove the node, and let it join again. */
export const loseDisk = (context: EventContext) =>
  inTurn(context.stage, async () => {
    const { stage } = context
    // No cluster survives the loss of one of two voters, or of the only copy of a value.
    const isWhole = async () => {
      const { members = [], blobs } = (await stage.send(adminKey, 'GET /status')).body
      if (members.filter(({ raft }) => raft === 'voter' || raft === 'leader').length < 3) return false
      // The status lists a third voter as soon as its promotion begins. Until that is committed, both others are
      // needed.
      const leader = members.find(({ raft }) => raft === 'leader')?.id
      const committed = stage.cluster.lines.findLast(
        ({ node, event }) => node === leader && event === 'raft-configuration',
      )?.fields
      return committed?.voters.length >= 3 && committed.votersOutgoing.length === 0 && blobs.missingCopies === 0
    }
    await stage.cluster.waitFor('three voters with all data', isWhole, 300_000)
    const machine = pickHost(context)
    let answer
    const isRemoved = async () => {
      const force = answer?.text.includes('if it is permanently gone') ? '?force=true' : ''
      answer = await stage.send(adminKey, `DELETE /nodes/${machine.id}${force}`)
      return (await memberOf(stage, machine.id)) === null
    }
    stage.inTransit.add(machine)
    await stage.troubles.during('down', [machine.id], async () => {
      machine.cutPower()
      machine.wipe()
      await stage.cluster.time.sleep(3000)
      await stage.cluster.waitFor(() => `the removal of ${machine.id}: ${answer.text}`, isRemoved, 300_000)
      await admit(stage, machine)
    })
  })
