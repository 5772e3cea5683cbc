/**
 * Lets a shared server ask its users questions (`isolation: shared` with `questions: true`).
 *
 * The main process is told that its client cannot answer, because it serves workflows and the HTTP API. Clients that
 * can answer use an _answering process_ instead, which is told what they can answer. Over stdio, a question does not
 * name its call, so a process can ask safely only while it has one user. But most servers never ask, and a process for
 * each user would waste memory on them. So the rule is: a server is shared until it first asks a question. From then
 * on, each user gets an answering process of their own.
 *
 * The first question is passed on if only one user has ever called the process, and that user keeps the process.
 * Otherwise it is refused (shared-sessions.ts). If a process does not start, its calls fail, because in the main
 * one a tool might skip its confirmation. Nothing in an answering process counts as state, so it may stop when it is
 * idle.
 *
 * process-conflicts.ts has the one exception: a server that allows only one process.
 */
import type { SessionId } from '../../../model/ids.ts'
import { jsonScalarAt } from '../../../std/json/json-text.ts'
import { isOfTask } from '../../calls/affinity.ts'
import type { Call } from '../../calls/call.ts'
import { isSubscriptionMethod } from '../../protocol/events.ts'
import type { AnswerAbilities } from '../connection/answer-abilities.ts'
import { isSubscribed } from '../connection/clients.ts'
import { answeringOwner, everybody, type Owner } from './owners.ts'
import type { ServerProcess } from './server-process.ts'
import type { ServerUpstreams } from './server-upstreams.ts'
import { userOf } from './sole-user.ts'
import type { ClientSession } from './upstream.ts'

/** The shared servers that have asked a question. No method waits. */
export type AskingServers = {
  has(server: string): boolean
  add(server: string): void
}

export class AnsweringProcesses {
  readonly #host: ServerUpstreams

  constructor(host: ServerUpstreams) {
    this.#host = host
  }

  /** Null if the call belongs on the main connection. */
  ownerOf(call: Call): Owner | null {
    const abilities = this.#abilitiesOf(call)
    if (abilities === null) return null
    const holder = this.#holderOf(call)
    if (holder !== undefined) return holder.owner
    if (call.method === 'resources/unsubscribe' || this.#host.conflicts?.hasOneProcess) return null
    const { server, version, account, asking } = this.#host.options
    // The host of an account has only one user.
    const isShared = account === undefined && asking?.has(server.name) !== true
    const owner = answeringOwner(isShared ? everybody : userOf(call), abilities, version)
    // Without authentication, the user of a stateless client never comes back (sole-user.ts).
    const isForOneCall = !isShared && call.client !== undefined && !call.context?.principal
    return isForOneCall ? { ...owner, idleMs: afterOnlyCallMs } : owner
  }

  /** Like `ownerOf`, for a call that is about to be sent. */
  prepareFor(call: Call): Owner | null {
    const owner = this.ownerOf(call)
    if (owner === null || call.origin === null || isOfTask(call)) return owner
    const { session } = call.origin
    if (this.#host.options.table.find(owner.key, this.#host)?.sessions.has(session) === true) return owner
    this.#handOver(call, owner)
    this.#moveSubscriptions(session, owner)
    return owner
  }

  /**
   * Restores a session's subscriptions after a start. Returns false if they belong on the main connection. The
   * session's record does not name its credential, so they begin on the shared process, and follow the session's next
   * call from there.
   */
  adopt(session: SessionId, client: ClientSession): boolean {
    const { server, node, version, clients, table, links } = this.#host.options
    const abilities = links.era === 'modern' ? null : clients.answerAbilitiesOf(client)
    if (abilities === null || this.#host.conflicts?.allowsNoSecond) return false
    if (client.pins.get(server.name) !== node || !isSubscribed(client, server.name)) return true
    const owner = table.usedBy(session, this.#host)?.owner ?? answeringOwner(everybody, abilities, version)
    table.adopt(this.#host, owner, session)
    return true
  }

  /**
   * Ends the processes after their running calls, and returns their exits. `sparesWork` keeps those with a subscription
   * or a task.
   */
  end({ sparesWork }: { readonly sparesWork: boolean }): Promise<void>[] {
    return [...this.#host.members]
      .filter((process) => !(sparesWork && (process.hasSubscribers || process.mayRunTask)))
      .map((process) => this.endOne(process))
  }

  /** Ends it after its running calls. Its subscriptions go to a new process. */
  async endOne(process: ServerProcess): Promise<void> {
    const sessions = [...process.sessions]
    await process.remove()
    for (const session of sessions) this.#host.adopt(session)
  }

  /** Gives the shared process to this user if nobody else has called it, and so spares the user a start. */
  #handOver(call: Call, owner: Owner): void {
    const { table, version } = this.#host.options
    const abilities = this.#abilitiesOf(call)
    if (abilities === null || table.find(owner.key, this.#host) !== undefined) return
    const shared = table.find(answeringOwner(everybody, abilities, version).key, this.#host)
    if (shared === undefined || (shared.wasCalled && !shared.soleUser.is(userOf(call)))) return
    table.reassign(shared, owner)
    // It may hold the restored subscriptions of other users, whose sessions must not reach it any more.
    for (const session of shared.sessions) {
      if (session === call.origin?.session || this.#host.options.clients.pooled.has(session)) continue
      shared.leave(session)
      this.#host.adopt(session)
    }
  }

  /** The owner's process takes the subscriptions from the session's record, so no other may deliver their updates too. */
  #moveSubscriptions(session: SessionId, { key }: Owner): void {
    for (const process of this.#host.openProcesses) if (process.key !== key) process.leave(session)
  }

  /** A task or a subscription stays on its process, even if the server has asked a question since. */
  #holderOf(call: Call): ServerProcess | undefined {
    const host = this.#host
    const session = call.origin?.session
    if (session === undefined) return undefined
    if (call.method === 'resources/unsubscribe') return host.options.table.usedBy(session, host)
    if (!isOfTask(call)) return undefined
    const task = jsonScalarAt(call.params, 'taskId')
    return host.openProcesses.find(({ loop }) => {
      const tasks = loop.connection?.tasks
      return tasks?.isKnown(task) === true && !tasks.isForeign(task, session)
    })
  }

  #abilitiesOf({ method, origin, client, modernHeaders }: Call): AnswerAbilities | null {
    const { clients, links } = this.#host.options
    // In the modern era, each request carries its client's capabilities, and a question is a result of that request.
    if (links.era === 'modern' || modernHeaders !== undefined) return null
    // The cursor of an event is valid only in the process that has issued it.
    if (isSubscriptionMethod(method)) return null
    const caller = client ?? (origin === null ? undefined : clients.find(origin.session))
    return caller === undefined ? null : clients.answerAbilitiesOf(caller)
  }
}

/** The process may still be finishing what the call has begun. */
const afterOnlyCallMs = 10_000
