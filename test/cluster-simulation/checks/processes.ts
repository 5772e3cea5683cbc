/** Each user has one process of a server, a node keeps its limits, and no process outlives its purpose. */
import { isRun } from '../plan.ts'
import { versionOf } from '../scripts.ts'
import { tightRoom, type Stage } from '../stage.ts'
import { changes } from '../troubles.ts'
import type { ScriptedProcess } from '../world/scripted-server.ts'
import { isLossNotice } from './promises.ts'

const revocationMs = 5000

const ownerOf = ({ options }: ScriptedProcess): string | undefined => options.server.account
const isPerUser = (stage: Stage, server: string): boolean => stage.server(server)?.isolation === 'principal'
const hasOwnProcess = (stage: Stage, { state, server }): boolean =>
  ['principal', 'client'].includes(state) || isPerUser(stage, server)
const describe = ({ server, machine, openedAt }: ScriptedProcess): string =>
  `the process of ${server} that ${machine.id} started at ${openedAt / 1000} s`

/** With `notify`, the manual lets a workflow step and a call that needed an approval trust the tool's hint. */
export function trustsHint(stage: Stage, { client, word }): boolean {
  const { hint, lostState } = stage.server(client.server)
  return hint === 'false' && lostState === 'notify' && (isRun(client.kind) || stage.approvedAt.has(word))
}

/** The cluster records a user's process only from their first write on. */
const hasWritten = (stage: Stage, { person, server }, by = Infinity): boolean =>
  stage.calls.some(
    (call) =>
      call.client.person === person &&
      call.client.server === server &&
      call.ended <= by &&
      call.tool === 'put' &&
      !call.error &&
      !trustsHint(stage, call),
  )

/** A node that has missed a change makes its trial after the change has ended. */
const followsTrial = ({ cluster }: Stage, { server, machine, openedAt }: ScriptedProcess): boolean =>
  cluster.lines.some(
    ({ event, node, fields, at }) =>
      event === 'replica-trial-starting' &&
      node === machine.id &&
      fields.server === server &&
      at <= openedAt &&
      at > openedAt - 5000,
  )

/** Whether another definition has taken over on the node between the two starts, perhaps long after the change. */
const isReplacedBetween = ({ cluster }: Stage, earlier: ScriptedProcess, later: ScriptedProcess): boolean =>
  cluster.lines.some(
    ({ event, node, fields, at }) =>
      event === 'replica-trial-passed' &&
      node === later.machine.id &&
      fields.server === later.server &&
      at > earlier.openedAt &&
      at <= later.openedAt,
  )

/** A spare starts for nobody, and belongs to the first who calls it. */
function hasSameUser({ calls }: Stage, earlier: ScriptedProcess, process: ScriptedProcess): boolean {
  if (ownerOf(process) === 'spare') return false
  if (ownerOf(earlier) !== 'spare') return ownerOf(earlier) === ownerOf(process)
  const [before, now] = [earlier, process].map((each) => calls.find((call) => call.process === each)?.client.person)
  return before !== undefined && before === now
}

/** A user's process starts only when their last one has exited, and when there is room for it. */
export function earlyStarts(stage: Stage): string[] {
  const owned = stage.processes.filter((process) => isPerUser(stage, process.server) && ownerOf(process))
  return owned.flatMap((process) => {
    const { server, node, openedAt } = process
    const earlier = owned.filter((each) => each.node === node && each.server === server && each.openedAt < openedAt)
    const running = earlier.filter(({ exitedAt }) => exitedAt > openedAt)
    // The trial of a personal server runs beside the account's old process, even if that is being evicted.
    const isTrial =
      stage.server(server).credential === 'personal' &&
      (stage.troubles.between(openedAt, openedAt, changes, server) || followsTrial(stage, process))
    // After an outage, an account may also connect again for its lists while its earlier connection finishes its last calls.
    const isListing = (each): boolean =>
      stage.server(server).credential === 'personal' &&
      !stage.troubles.wasCalm(openedAt, openedAt) &&
      !stage.calls.some((call) => call.process === each)
    const isAwaited = (each): boolean =>
      each.closedAt < openedAt && hasSameUser(stage, each, process) && !isListing(each)
    if (!isTrial && !isListing(process) && running.some(isAwaited))
      return `${describe(process)} did not wait for the exit of its user's last one`
    // Each definition has a limit of its own, which leaves out a process that only finishes its last calls.
    if (stage.server(server).room !== 'tight') return []
    const isInUse = (each): boolean =>
      stage.calls.some((call) => call.process === each && call.tool !== 'repeat' && call.began > openedAt)
    const inUse = running.filter((each) => isInUse(each) && !isReplacedBetween(stage, each, process))
    const isOverLimit =
      isInUse(process) &&
      inUse.length >= tightRoom &&
      !stage.troubles.between(inUse[0].openedAt - 5000, openedAt, changes, server)
    return isOverLimit ? `${describe(process)} exceeds isolatedMax` : []
  })
}

/** All clients of a user reach the same process, so a user who has written never returns to one that they have left. */
export function splitUsers(stage: Stage): string[] {
  const { troubles } = stage
  const answered = stage.calls.filter(
    ({ client, tool, process }) => process && tool !== 'repeat' && isPerUser(stage, client.server),
  )
  const last = new Map<string, { before; call }>()
  return answered.flatMap((call) => {
    const { person, server } = call.client
    const { before, call: previous } = last.get(`${server} ${person.mark}`) ?? {}
    if (previous?.ended > call.began) return []
    last.set(`${server} ${person.mark}`, { before: previous?.process === call.process ? before : previous, call })
    if (before?.process !== call.process || !troubles.wasCalm(before.began, call.ended)) return []
    if (!hasWritten(stage, call.client, previous.ended)) return []
    return `at ${call.began / 1000} s, ${person.name} returned to ${describe(call.process)}`
  })
}

/** A client is told of lost state only if its process has changed. */
export function falseNotices(stage: Stage): string[] {
  const { calls, troubles } = stage
  const clients = new Set(calls.map(({ client }) => client).filter((client) => !isRun(client.kind)))
  return [...clients].flatMap(({ calls: own, kind }) =>
    own.flatMap((call, index) => {
      if (!isLossNotice(call) || call.hasLostSession) return []
      // A call that trusts the hint leaves the notice to the next.
      const before = own.slice(0, index).findLast((each) => each.process && !trustsHint(stage, each))
      const after = own.slice(index).find(({ process }) => process)
      if (after === undefined || before?.process !== after.process || !troubles.wasCalm(before.began, after.ended))
        return []
      return `at ${call.began / 1000} s, a ${String(kind)} client was told of a loss, but kept ${describe(after.process)}`
    }),
  )
}

/** The revocation of a key ends its processes at once, and not only at the next update or idle timeout. */
export function processesOfRevokedKeys(stage: Stage): string[] {
  const late = new Set<ScriptedProcess>()
  for (const { client, process, tool } of stage.calls) {
    const { revokedAt } = client.person
    if (!process || revokedAt === undefined || tool === 'repeat' || !hasOwnProcess(stage, client)) continue
    const dueAt = revokedAt + revocationMs
    if (Math.min(process.closedAt, process.exitedAt) > dueAt && stage.troubles.wasCalm(revokedAt, dueAt))
      late.add(process)
  }
  return [...late].map((process) => `${describe(process)} outlived its user's key by ${revocationMs / 1000} s`)
}

/** A node that reports itself drained runs no call. */
export function callsOnDrainedNodes({ calls, troubles, plan }: Stage): string[] {
  // Until the upgrade is complete, the gossip of a drain that was just cancelled can pass for that of the next.
  const mayBeStale = ({ nodes: [node], from }): boolean =>
    plan.heldAt !== null && troubles.all(['drained'], node).some(({ to }) => to < from && to > from - 2000)
  return troubles
    .all(['drained'])
    .filter((each) => !mayBeStale(each))
    .flatMap(({ nodes: [node], from, to }) =>
      calls
        .filter(
          ({ tool, process, began, ended }) =>
            tool !== 'repeat' && process?.machine.id === node && began > from && ended < to,
        )
        .filter(() => troubles.wasCalm(from, to))
        .map(
          ({ process, began }) => `at ${began / 1000} s, ${describe(process)} answered, although its node was drained`,
        ),
    )
}

/** Names a running process that a cluster at rest must not have. */
export function needlessProcess(stage: Stage): string | undefined {
  const holders = new Map<string, ScriptedProcess>()
  for (const { client, process } of stage.calls) {
    if (!process?.isAlive || !hasOwnProcess(stage, client)) continue
    if (client.person.revokedAt !== undefined) return `${describe(process)} outlives its user's key`
    const key = `${client.server} ${client.person.mark}`
    if (isPerUser(stage, client.server) && (holders.get(key) ?? process) !== process && hasWritten(stage, client))
      return `${client.person.name} has both ${describe(holders.get(key))} and ${describe(process)}`
    holders.set(key, process)
  }
  const outdated = (process: ScriptedProcess): boolean =>
    (stage.versions.get(process.server) ?? versionOf(process)) !== versionOf(process)
  const stale = stage.plan.servers.flatMap(({ name }) => stage.cluster.processesOf(name)).find(outdated)
  return stale && `${describe(stale)} still runs version ${versionOf(stale)}`
}
