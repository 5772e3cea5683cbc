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
 * Otherwise it is refused (shared-sessions.ts). No call falls back to the main process, where a tool might skip its
 * confirmation. Nothing in an answering process counts as state, so it may stop when it is idle.
 */
import type { SessionId } from '../../../model/ids.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { jsonScalarAt } from '../../../std/json/json-text.ts'
import { isOfTask } from '../../calls/affinity.ts'
import type { Call, Outcome } from '../../calls/call.ts'
import { isSubscriptionMethod } from '../../protocol/events.ts'
import { formsOnly, type AnswerAbilities } from '../connection/answer-abilities.ts'
import { isSubscribed } from '../connection/clients.ts'
import { failureTextOf, withFailureNote } from '../connection/refused-questions.ts'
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
    if (call.method === 'resources/unsubscribe') return null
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
    if (abilities === null) return false
    if (client.pins.get(server.name) !== node || !isSubscribed(client, server.name)) return true
    const owner = table.usedBy(session, this.#host)?.owner ?? answeringOwner(everybody, abilities, version)
    table.adopt(this.#host, owner, session)
    return true
  }

  /** Starts a process beside the main one, and ends it again. Resolves with the cause if it does not start. */
  async probe(): Promise<string | null> {
    const host = this.#host
    const { table, version, links } = host.options
    if (links.era === 'modern' || host.main.status.status !== 'ready') return null
    const process = table.use(host, answeringOwner('probe', formsOnly, version), false, 'free')
    if (process instanceof OperatingError) return null
    await process.during(() => process.loop.open())
    await process.remove()
    // A server that is being stopped, or whose main process has failed too, has shown nothing.
    if (host.isStopped || !host.main.isActive) return null
    // Any advice after the cause is for a server that does not start at all.
    return process.startFailure?.split('; ')[0] ?? null
  }

  /**
   * Ends the processes after their running calls, and returns their exits. `sparesWork` keeps those with a subscription
   * or a task.
   */
  end({ sparesWork }: { readonly sparesWork: boolean }): Promise<void>[] {
    const host = this.#host
    return [...host.members]
      .filter((process) => !(sparesWork && (process.hasSubscribers || process.mayRunTask)))
      .map(async (process) => {
        const sessions = [...process.sessions]
        await process.remove()
        for (const session of sessions) host.adopt(session)
      })
  }

  /**
   * A server may take its lock only in a call, so that two processes start, and then one fails. The main process comes
   * first here too.
   */
  afterCall(call: Call, outcome: Outcome, { isOfMain }: { readonly isOfMain: boolean }): Outcome {
    const { main, members, options } = this.#host
    if (members.size === 0 || !main.isUsed || !lockConflict.test(failureTextOf(outcome))) return outcome
    if (isOfMain) void this.end({ sparesWork: true })
    const command = `quorate server update ${options.server.name} --set questions=false --force`
    const note = `Note: this server has a further process for clients that can answer questions. If it allows only one, run: ${command}`
    return withFailureNote(outcome, call, note, 'quorate/processConflict')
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

/** A port, and the locks of DuckDB, LevelDB, RocksDB and Chromium. Those of a database server are no such conflict. */
const lockConflict = /EADDRINUSE|[Aa]ddress already in use|set lock on file|\/LOCK: |ProcessSingleton/
