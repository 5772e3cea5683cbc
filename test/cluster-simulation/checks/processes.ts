/** Each user has one process of a server, a node keeps its limits, and no process outlives its purpose. */
import { describeProcess as describe, type History, type ProcessRecord } from '../history.ts'
import { hasOneProcess, separatesCredentials, tightRoom } from '../options.ts'
import { isExempt, trustsHint } from './exemptions.ts'
import { isFreshAnswer } from './lost-state.ts'

const isPerUser = (history: History, server: string): boolean => history.server(server)?.isolation === 'principal'

/** The answers that came from a process of the caller's own. */
export const ownAnswers = (history: History) =>
  history.calls.filter(
    (call) =>
      isFreshAnswer(call) &&
      (['principal', 'client'].includes(call.client.state) || isPerUser(history, call.client.server)),
  )

/** The cluster records a user's process only from their first write on. */
const hasWritten = (history: History, { person, server }, by = Infinity): boolean =>
  history.calls
    .filter(({ client, ended }) => client.person === person && client.server === server && ended <= by)
    .some((call) => call.tool === 'put' && !call.error && !trustsHint(history, call))

export function sharedProcesses(history: History): string[] {
  const isOfCredential = ({ client }): boolean =>
    client.state === 'shared' && separatesCredentials(history.server(client.server))
  const answers = [
    ...ownAnswers(history),
    ...history.calls.filter((call) => isFreshAnswer(call) && isOfCredential(call)),
  ]
  const users = new Map(answers.map(({ process, client }) => [process, client.person]))
  return answers
    .filter(({ process, client }) => users.get(process) !== client.person)
    .map(({ process, client }) => `${describe(process)} served ${client.person.mark} and ${users.get(process).mark}`)
}

/** Each version of a shared replica has one process. */
export function secondProcesses({ processes, plan }: History): string[] {
  const shared = processes.filter(({ server }) =>
    plan.servers.some((each) => each.name === server && each.transport === 'stdio' && hasOneProcess(each)),
  )
  return shared.flatMap((newer, index) =>
    shared
      .slice(0, index)
      .filter((older) => isNeighbour(older, newer) && older.definition === newer.definition)
      .filter((older) => Math.min(older.closedAt, older.exitedAt) > newer.openedAt)
      .map((older) => `${describe(newer)} is a second one beside ${describe(older)}`),
  )
}

/** An exclusive server never runs twice, and neither does the process of one volume. */
export function overlaps(history: History): string[] {
  const exclusive = history.processes.filter(({ server, startedAt }) => {
    const options = history.server(server)
    return startedAt !== undefined && (options?.exclusive || options?.volume || options?.userVolumes)
  })
  return exclusive.flatMap((newer, index) =>
    exclusive
      .slice(0, index)
      .filter((older) => older.server === newer.server && older.volume === newer.volume)
      .filter((older) => older.exitedAt > newer.startedAt && !isExempt(history, 'overlap', { older, newer }))
      .map((older) => `${describe(newer)} ran beside ${describe(older)}`),
  )
}

const isNeighbour = (a: ProcessRecord, b: ProcessRecord): boolean => a.node === b.node && a.server === b.server

/** A user's process starts only when their last one has exited. */
export function earlyStarts(history: History): string[] {
  const owned = history.processes.filter(({ server, owner }) => isPerUser(history, server) && owner)
  return owned.flatMap((process) => {
    const isExiting = ({ closedAt, exitedAt }): boolean => closedAt < process.openedAt && exitedAt > process.openedAt
    const isEarly = owned.some((each) => isNeighbour(each, process) && isExiting(each) && each.owner === process.owner)
    if (!isEarly || isExempt(history, 'earlyStart', process)) return []
    return `${describe(process)} did not wait for the exit of its user's last one`
  })
}

/** `isolatedMax` limits the processes that take new calls. Each definition of a server has its own limit. */
export function crowdedNodes(history: History): string[] {
  const answers = ownAnswers(history).filter(({ client }) => history.server(client.server).room === 'tight')
  const lastCalls = new Map<ProcessRecord, number>(answers.map(({ process, began }) => [process, began]))
  return answers.flatMap(({ process, ended }) => {
    const isInUse = (each: ProcessRecord): boolean => each.openedAt < ended && lastCalls.get(each) > ended
    const inUse = [...lastCalls.keys()].filter(
      (each) => isNeighbour(each, process) && each.definition === process.definition && isInUse(each),
    )
    return inUse.length > tightRoom ? `at ${ended / 1000} s, ${describe(process)} exceeds isolatedMax` : []
  })
}

/** All clients of a user reach the same process, so a user who has written never returns to one that they have left. */
export function splitUsers(history: History): string[] {
  const last = new Map<string, { before; call }>()
  return ownAnswers(history).flatMap((call) => {
    const { person, server } = call.client
    const { before, call: previous } = last.get(`${server} ${person.mark}`) ?? {}
    if (!isPerUser(history, server) || previous?.ended > call.began) return []
    last.set(`${server} ${person.mark}`, { before: previous?.process === call.process ? before : previous, call })
    if (before?.process !== call.process || !hasWritten(history, call.client, previous.ended)) return []
    if (isExempt(history, 'secondProcess', { before, other: previous, call })) return []
    return `at ${call.began / 1000} s, ${person.name} returned to ${describe(call.process)}`
  })
}

/** A node that is reported as drained runs no call. */
export function callsOnDrainedNodes(history: History): string[] {
  const { calls, troubles } = history
  return troubles.all(['drained']).flatMap(({ nodes: [node], from, to }) => {
    const drainBeganAt = troubles.all(['drain'], node).findLast((drain) => drain.from <= from)?.from
    return calls
      .filter((call) => isFreshAnswer(call) && call.process.node === node && call.began > from && call.ended < to)
      .filter((call) => !isExempt(history, 'drainedNode', { node, from, drainBeganAt, call }))
      .map(({ process, began }) => `at ${began / 1000} s, ${describe(process)} answered, although its node was drained`)
  })
}

/** Names a user's running process that a cluster at rest must not have. */
export function needlessProcess(history: History): string | undefined {
  const holders = new Map<string, ProcessRecord>()
  for (const { client, process } of ownAnswers(history)) {
    if (process.exitedAt < Infinity) continue
    if (client.person.revokedAt !== undefined) return `${describe(process)} outlives its user's key`
    const key = `${client.server} ${client.person.mark}`
    if (isPerUser(history, client.server) && (holders.get(key) ?? process) !== process && hasWritten(history, client))
      return `${client.person.name} has both ${describe(holders.get(key))} and ${describe(process)}`
    holders.set(key, process)
  }
  return undefined
}
