/**
 * Every case in which a check lets a broken promise pass. Each names the section of the manual that tells users of
 * it, and a run prints how often each was used. If a seed fails and the manual states no such exception, the product
 * has a fault.
 */
import type { History } from '../history.ts'
import { drainTimeoutMs, idleMs, isRun, separatesCredentials, slowStartMs, stopsFirst, tightRoom } from '../options.ts'
import { changes, moves, outages, replacements } from '../troubles.ts'
import {
  hadCaughtUp,
  hadExchangedNews,
  lackedRelay,
  nodesOf,
  recordedAt,
  stoppedBeforeContact,
  wasConnected,
  wasInTouch,
  wereApart,
} from './contact.ts'
import { policiesUntil } from './policies.ts'
import { isLossNotice, isUnanswered } from './promises.ts'

type Exemption = {
  /** The section that states the exception, relative to `docs/`. */
  readonly statedIn: `${string}.md#${string}`
  readonly applies: (history: History, subject) => boolean
}

/** The errors of a node that is stopping or lacks the others, and of a client that cannot reach its node. */
const outageCodes = new Set([
  'outcome-unknown',
  'no-leader',
  'no-quorum',
  'server-unavailable',
  'draining',
  'stopped',
  'refused',
  'connection-lost',
  'abandoned',
])

/** By the kind of finding that they excuse. */
export const exemptions = {
  /** The subject is a `SilentChange` of `lost-state.ts`. */
  silentChange: {
    'trusted-hint': {
      // With `lostState: notify`, workflow steps, approved calls and guards trust the server's hint, and do not fail.
      statedIn: 'reference/servers/users.md#lost-state',
      applies: (history, { served, next }) =>
        trustsHint(history, next) || served.every((call) => call.tool !== 'put' || trustsHint(history, call)),
    },
    'late-notice': {
      // Lost writes are reported once the nodes reconnect.
      statedIn: 'reference/guarantees.md#lost-state',
      applies(history, change) {
        const { served, next, later } = change
        const apart = callsOutOfTouch(history, change)
        if (apart.length > 0 && !isNoticeOverdue(history, change, apart)) return true
        const last = served.at(-1)
        const hadTwoProcesses = next.process.node !== last.process.node && next.process.openedAt < last.ended
        return hadTwoProcesses && !isNoticeOverdue(history, { served, later: [next, ...later] }, [served[0], next])
      },
    },
    'no-notice': {
      // Lost state is not reported if the serving node stops before it next reaches a majority, or the connection
      // breaks just then.
      statedIn: 'reference/guarantees.md#lost-state',
      applies: (history, change) =>
        callsOutOfTouch(history, change).some((call) =>
          nodesOf(call).some((node) => stoppedBeforeContact(history, node, call)),
        ) || change.between.some((call) => isUnanswered(call) && call.ended > change.next.process.openedAt),
    },
  },

  /** A `call` that returned to the process of the call `before`, after the `other` call had reached another. */
  secondProcess: {
    'two-sides': {
      // During a partition or freeze, you can have two processes, and each lacks the other's writes.
      statedIn: 'reference/guarantees.md#lost-state',
      applies: (history, { before, other, call }) =>
        other.process.node !== call.process.node &&
        wereApart(history, [before, other, call].flatMap(nodesOf), before.began, call.ended),
    },
  },

  /**
   * A `call` with a lost-state notification, although the process of the call `before` is kept. `earlier` has the
   * client's other such.
   */
  falseNotice: {
    'repeated-notice': {
      // After a partition, the same lost state can be reported more than once.
      statedIn: 'reference/guarantees.md#lost-state',
      applies(history, { call, before, earlier }) {
        const changedAt = history.networkChanges.findLast((at) => at <= call.ended)
        if (changedAt === undefined || call.ended < history.faultsBeganAt) return false
        const hosts = history.processes
          .filter(({ server, openedAt }) => server === call.client.server && openedAt < call.ended)
          .flatMap(({ node, exitedAt }) => (exitedAt > changedAt ? node : []))
        const wasApart = (each): boolean =>
          wereApart(history, [each.before.via, each.call.via, ...hosts], each.before.began, each.call.ended)
        if (wasApart({ call, before })) return true
        // A node retries its report of a real loss on a timer, so one repeat can follow the reconnection.
        const hadOtherProcess = history.calls.some(
          ({ client, process, ended }) =>
            client === call.client && process && process !== before.process && ended < call.began,
        )
        return hadOtherProcess && earlier.every((each) => each.call.began <= changedAt || wasApart(each))
      },
    },
  },

  /** A call or a repeat that a rule of the seed has refused. */
  refusedCall: {
    'revoked-key': {
      // Keys, policies and limits apply to every call, also to a repeat and during a change.
      statedIn: 'reference/guarantees.md#calls',
      applies: (_, { client, ended }) => client.person.revokedAt <= ended,
    },
    'by-policy': {
      // Keys, policies and limits apply to every call, also to a repeat and during a change.
      statedIn: 'reference/guarantees.md#calls',
      applies(history, { client, error, isRisky, first, began, ended }) {
        const isHeldRepeat = first?.text !== undefined && ['approval-pending', 'abandoned'].includes(error?.code)
        if (!(first?.isRisky ?? isRisky) || !(error?.code === 'denied' || isHeldRepeat)) return false
        const mayBeInForce = ({ replacedBy }): boolean =>
          (replacedBy?.to ?? Infinity) >= (first?.began ?? began) ||
          history.troubles.between(replacedBy.from, ended, outages)
        return policiesUntil(history, client.server, ended).some((each) => each.policy !== 'none' && mayBeInForce(each))
      },
    },
    'no-room': {
      // Keys, policies and limits apply to every call, also to a repeat and during a change.
      statedIn: 'reference/guarantees.md#calls',
      applies: (history, { client, error }) =>
        history.server(client.server).room === 'tight' && /raise isolatedMax/.test(error?.message),
    },
  },

  /** A repeat that got an error, although the `first` call with its key was answered. */
  failedRepeat: {
    'answer-out-of-reach': {
      // A repeat can fail, without running, if its node is stopping or cannot reach the stored answer.
      statedIn: 'reference/guarantees.md#calls',
      applies(history, call) {
        const { first, via, error, ended } = call
        const isOutage = outageCodes.has(error.code) || error.message === 'this node is stopping'
        if (!isOutage || isLossNotice(call)) return false
        const isStopping = history.troubles.between(first.began, ended, [...moves, 'down'], via)
        return isStopping || wereApart(history, [first.via, via], first.began, ended)
      },
    },
    'expired-by-clocks': {
      // If several clocks are ahead within a few seconds of each other, a key can be refused as expired.
      statedIn: 'reference/guarantees.md#calls',
      applies: ({ troubles }, { error, began, ended }) =>
        error.code === 'unauthenticated' &&
        troubles.all(['clock']).filter(({ from, to }) => from <= ended && to >= began - 5000).length >= 2,
    },
  },

  /** A request that passed although a change, which ended at `since`, forbids it. */
  oldRules: {
    'reload-under-way': {
      // Until every node has reloaded its file, the previous policy can still apply.
      statedIn: 'reference/guarantees.md#cluster',
      applies: (_, { began, reload }) => began <= reload?.to,
    },
    'rules-not-learned': {
      // A node applies the keys, roles and policies that it knows, and learns of a change only from a majority.
      statedIn: 'reference/guarantees.md#cluster',
      applies: (history, { via, began, since }) =>
        !hadCaughtUp(history, via, since, began) && !wasInTouch(history, via, since, began),
    },
    'file-not-published': {
      // A file that is reloaded during an outage may take effect only once the cluster has recovered.
      statedIn: 'reference/guarantees.md#cluster',
      applies: ({ troubles, recoveredAt }, { began, reload }) =>
        reload !== undefined && began < recoveredAt && troubles.between(reload.from, reload.to, outages),
    },
  },

  /** Two processes of an exclusive server, or of one volume. */
  overlap: {
    'frozen-node': {
      // A frozen node cannot stop its exclusive server.
      statedIn: 'reference/guarantees.md#versions-processes-and-drains',
      applies: (history, { older, newer }) =>
        [older, newer].some(({ node, openedAt }) =>
          history.troubles
            .all(['freeze'], node)
            .filter(({ from, to }) => from <= newer.startedAt && to >= openedAt)
            .some(({ to }) => isEnding(older, newer) || !hadCaughtUp(history, node, to, newer.openedAt)),
        ),
    },
    'fenced-volume': {
      // On a node that was cut off from the majority or from the next node, a volume's process can run beside its
      // successor, but it can store nothing.
      statedIn: 'reference/guarantees.md#versions-processes-and-drains',
      applies: (history, { older, newer }) =>
        newer.volume !== undefined &&
        older.node !== newer.node &&
        ([older, newer].some(
          ({ node, openedAt }) =>
            !wasInTouch(history, node, isEnding(older, newer) ? openedAt : newer.openedAt, newer.startedAt),
        ) ||
          lackedRelay(history, [older.node, newer.node], newer.openedAt)),
    },
  },

  /** A user's process that started while their last one was still exiting. */
  earlyStart: {
    'account-connection': {
      // After a change or a fault, a personal server may connect an account while that account's last process is still
      // exiting.
      statedIn: 'reference/guarantees.md#versions-processes-and-drains',
      applies: (history, { server, openedAt }) =>
        history.server(server).credential === 'personal' &&
        (history.troubles.between(0, openedAt, changes, server) ||
          history.troubles.between(0, openedAt, [...outages, 'clock'])),
    },
  },

  /** A completed rollout of a version that does not start. */
  badVersion: {
    'no-account': {
      // If no reachable node knows a recent user of a personal server, its new version is accepted without a test.
      statedIn: 'reference/guarantees.md#versions-processes-and-drains',
      applies(history, { server, began, ended }) {
        const isKnownUser = ({ client, process, ended: calledAt }): boolean =>
          process?.server === server &&
          calledAt < began &&
          (client.person.revokedAt ?? Infinity) > ended &&
          wasConnected(history, process.node, began, ended) &&
          !history.stops.some(({ node, at }) => node === process.node && at >= calledAt && at <= ended) &&
          !history.troubles.between(calledAt, ended, ['clock'], process.node)
        return history.server(server).credential === 'personal' && !history.calls.some(isKnownUser)
      },
    },
  },

  /** A process with a release that appeared after the update was asked for. */
  newerRelease: {
    'repeated-install': {
      // An install that a fault has interrupted is repeated, and takes the release that is the latest by then.
      statedIn: 'reference/guarantees.md#versions-processes-and-drains',
      applies({ installs, troubles }, { server, openedAt }) {
        const own = installs.filter((install) => install.server === server && install.at < openedAt)
        const isRepeat = ({ request, at }): boolean => {
          const first = own.find((install) => install.request === request)
          return !first.isUnwanted && troubles.between(first.at, at, [...outages, 'members'])
        }
        const unwanted = own.filter(({ isUnwanted }) => isUnwanted)
        return unwanted.length > 0 && unwanted.every(isRepeat)
      },
    },
  },

  /** A call that ran on a node which was reported as drained from `from` on. */
  drainedNode: {
    'drain-not-learned': {
      // A node that has restarted or was cut off may run calls until it has learned of its drain.
      statedIn: 'reference/guarantees.md#versions-processes-and-drains',
      applies: (history, { node, from, drainBeganAt, call }) =>
        !hadCaughtUp(history, node, from, call.began) && !wasInTouch(history, node, drainBeganAt, call.ended),
    },
  },

  /** A cluster that has not recovered in the usual time. */
  slowRecovery: {
    'wrong-clocks': {
      // If most clocks were ahead, steps and schedules can wait until the real time reaches what those clocks showed.
      statedIn: 'reference/guarantees.md#workflows',
      applies: ({ troubles }) => troubles.count('clock') >= 2,
    },
  },

  /** A `server` that does not serve after the faults, and whose status says why. */
  unservedServer: {
    'missing-program': {
      // A server stays unavailable on a machine that lacks its program, and its steps wait.
      statedIn: 'reference/guarantees.md#versions-processes-and-drains',
      applies: (history, { server }) => lacksProgram(history, server),
    },
  },

  /** A client of `server` whose `calls` since the faults include no read without a lost-state notification. */
  unservedClient: {
    evictions: {
      // Users who outnumber `isolatedMax` evict each other, and can lose their state with every call.
      statedIn: 'reference/servers/users.md#lost-state',
      applies: (history, { server, calls }) =>
        history.server(server).room === 'tight' && history.plan.users.length > tightRoom && calls.some(isLossNotice),
    },
  },

  /** A run with this `status` and these `steps` that does not end. */
  openRun: {
    'paused-run': {
      // By default, a step with an unknown outcome pauses its run.
      statedIn: 'reference/guarantees.md#workflows',
      applies: (history, { status, steps }) =>
        status === 'paused' &&
        steps.some((step) => step.status === 'unknown' && history.server(serverOf(step)) !== undefined),
    },
    'step-without-program': {
      // A server stays unavailable on a machine that lacks its program, and its steps wait.
      statedIn: 'reference/guarantees.md#versions-processes-and-drains',
      applies: (history, { steps }) =>
        steps.some((step) => step.status !== 'succeeded' && lacksProgram(history, serverOf(step))),
    },
  },

  /** A `call` that got a lost-state notification in a quiet seed, and its client's `lastWrite` before it. */
  plannedLoss: {
    replaced: {
      // A user whose process is replaced is told of the lost state.
      statedIn: 'reference/guarantees.md#planned-changes',
      applies: ({ troubles }, { call: { client, ended } }) =>
        troubles.between(0, ended, moves) || troubles.between(0, ended, replacements, client.server),
    },
    'fell-asleep': {
      // A user whose idle process was put to sleep is told of the lost state.
      statedIn: 'reference/guarantees.md#planned-changes',
      applies: (history, { call, lastWrite }) =>
        history.server(call.client.server).sleep && call.ended - (lastWrite?.began ?? 0) >= idleMs,
    },
  },

  /** A call that failed during a planned change. */
  failedCall: {
    'dismissed-question': {
      // A question that overlaps another user's call is dismissed, and a step does not succeed without an answer.
      statedIn: 'reference/guarantees.md#questions',
      applies: (history, { client, error }) =>
        history.server(client.server).questions === 'asks' &&
        (error.code === 'dismissed' || /was dismissed|got no confirmation/.test(error.message)),
    },
    'held-call': {
      // A node that drains answers a held call with `approval-pending`, and the caller collects the outcome from
      // another node.
      statedIn: 'reference/guarantees.md#planned-changes',
      applies: ({ troubles }, { error, began, ended }) =>
        error.code === 'approval-pending' && troubles.between(began, ended, moves),
    },
    'drain-timeout': {
      // A drain ends a call that has waited for a process to start for longer than the drain timeout.
      statedIn: 'reference/guarantees.md#planned-changes',
      applies(history, { client, began, ended }) {
        const server = history.server(client.server)
        const mayWait = server.start === 'slow' && (stopsFirst(server) || server.sleep)
        return mayWait && ended - began >= drainTimeoutMs && history.troubles.between(began, ended, moves)
      },
    },
  },

  /** A `call` that waited for a start during a planned change. `previous` is its client's call before that. */
  waitingCall: {
    'own-steps': {
      // A workflow run or an approval adds its own delay, even if the process is ready.
      statedIn: 'reference/guarantees.md#planned-changes',
      applies: ({ approvedAt }, { call: { client, word, process, began }, previous }) =>
        (isRun(client.kind) || approvedAt.has(word)) && (process ?? previous?.process)?.openedAt + slowStartMs < began,
    },
    'stops-first': {
      // A server that is exclusive, or has a volume or a device, stops before its replacement starts, and its calls
      // wait.
      statedIn: 'reference/guarantees.md#planned-changes',
      applies: (history, { call }) => stopsFirst(history.server(call.client.server)),
    },
    'first-call': {
      // A client's first call waits for its process.
      statedIn: 'reference/guarantees.md#planned-changes',
      applies: (_, { previous }) => previous === undefined,
    },
    asleep: {
      // A call wakes a replica that has fallen asleep, or a shared or a credential's process that nobody has used on its node.
      statedIn: 'reference/guarantees.md#planned-changes',
      applies(history, { call }) {
        const { client, process, began } = call
        const earlier = history.calls.filter(
          (each) =>
            each.process?.server === client.server &&
            each.process.node === (process ?? each.process).node &&
            each.ended <= began,
        )
        const isOwn = separatesCredentials(history.server(client.server))
        const isShared = (each): boolean =>
          each.client.state === 'shared' && (!isOwn || each.client.person === client.person)
        if (isShared(call) && earlier.length > 0 && !earlier.some(isShared)) return true
        const keepsAwake = (each): boolean =>
          began - each.began < idleMs && (isShared(call) ? isShared(each) : each.client === client)
        return history.server(client.server).sleep && !earlier.some(keepsAwake)
      },
    },
    'no-successor': {
      // A process that is still starting during a change gets no replacement in advance, so its next call waits again.
      statedIn: 'reference/guarantees.md#planned-changes',
      applies({ troubles, calls }, { call, previous }) {
        if (previous.ended - previous.began >= slowStartMs)
          return troubles.between(previous.began, previous.ended, replacements)
        // The process may have served further calls between its start and its end.
        const { process } = previous
        const first = process && calls.find((each) => each.process === process)
        const hasWaitedForStart = first && first.began < process.openedAt + slowStartMs
        return (
          Boolean(hasWaitedForStart) &&
          call.process !== process &&
          troubles.between(first.began, first.ended, replacements)
        )
      },
    },
  },
} satisfies Record<string, Record<string, Exemption>>

export const allExemptions = Object.values(exemptions).flatMap((group) => Object.entries<Exemption>(group))

/** Counts the first exemption that applies. */
export function isExempt(
  history: History,
  finding: keyof typeof exemptions,
  subject?: object,
  { isCounted = true } = {},
): boolean {
  const [name] =
    Object.entries<Exemption>(exemptions[finding]).find(([, { applies }]) => applies(history, subject)) ?? []
  if (name !== undefined && isCounted) history.exemptionsUsed.set(name, (history.exemptionsUsed.get(name) ?? 0) + 1)
  return name !== undefined
}

export function trustsHint(history: History, { client, word }): boolean {
  const { hint, lostState } = history.server(client.server)
  return hint === 'false' && lostState === 'notify' && (isRun(client.kind) || history.approvedAt.has(word))
}

/** The older process has been told to stop, which takes a while even on a node that is in touch again. */
const isEnding = (older, newer): boolean => older.closedAt <= newer.startedAt

const serverOf = ({ tool }): string | undefined => tool?.split('__')[0]

/** Whether a node has really tried to start the server on a machine without its program. */
const lacksProgram = (history: History, server: string): boolean =>
  history.server(server)?.start === 'one-machine' &&
  history.processes.some((process) => process.server === server && process.startedAt === undefined)

/**
 * Whether a process that lacks the writes answered one of the `later` calls without a lost-state notification, although
 * the nodes of the calls in `apart` had reconnected.
 */
function isNoticeOverdue(history: History, { served, later }, apart: readonly object[]): boolean {
  const toldAt = later.find((call) => isLossNotice(call) || isUnanswered(call))?.ended ?? Infinity
  return later.some(
    (call) =>
      call.process !== undefined &&
      call.process !== served[0].process &&
      call.tool !== 'repeat' &&
      !trustsHint(history, call) &&
      call.ended < toldAt &&
      hadExchangedNews(history, [...apart, call].flatMap(nodesOf), call.began, call.ended),
  )
}

/** The calls that kept the new process's node from knowing of the old process. Empty if it must have known. */
function callsOutOfTouch(history: History, { served, next }) {
  const wasInTouchThroughout = (node: string): boolean => wasInTouch(history, node, served[0].began, next.ended)
  if ([...served, next].flatMap(nodesOf).every(wasInTouchThroughout)) return []
  const knownAt = Math.min(...served.map((call) => recordedAt(history, call)))
  if (knownAt === Infinity) return [...served, next]
  const hasLearned = (node: string): boolean =>
    wasInTouchThroughout(node) || hadCaughtUp(history, node, knownAt, next.began)
  return nodesOf(next).every(hasLearned) ? [] : [next]
}
