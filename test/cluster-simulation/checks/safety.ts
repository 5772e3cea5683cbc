/**
 * Safety: what must hold in every seed, whatever the faults. Each check is a function of the history alone, and has no
 * time window. `safety.test.ts` gives each an invented history that it must reject. A check excuses only what
 * `exemptions.ts` lists.
 */
import type { History } from '../history.ts'
import { forbiddenRequests, lateSends, reusedInvitations, writesPastPolicies } from './access.ts'
import { falseNotices, silentLosses } from './lost-state.ts'
import {
  callsOnDrainedNodes,
  crowdedNodes,
  earlyStarts,
  overlaps,
  secondProcesses,
  sharedProcesses,
  splitUsers,
} from './processes.ts'
import { leaks, lostWrites, wrongEffects } from './promises.ts'
import { misdirectedMessages, unaskedClients, unreportedDismissals } from './questions.ts'
import { writesAppliedTwice, wrongReads, wrongRepeats } from './stored.ts'
import { passedBadVersions, unwantedReleases } from './versions.ts'
import { repeatedTicks, stepsOutOfOrder } from './workflows.ts'

export const safetyChecks = {
  stored: wrongReads,
  'applied-once': writesAppliedTwice,
  effects: ({ calls, effects }) => wrongEffects(calls, effects),
  keys: wrongRepeats,
  result: ({ calls }) =>
    calls.flatMap(({ isDamaged, text }) => (isDamaged ? `a large result is damaged: ${String(text)}` : [])),
  'own-writes': (history) => [...lostWrites(history.calls), ...silentLosses(history)],
  notice: falseNotices,
  leak: ({ sights }) => leaks(sights),
  message: misdirectedMessages,
  unasked: unaskedClients,
  dismissed: unreportedDismissals,
  access: forbiddenRequests,
  rights: lateSends,
  policy: writesPastPolicies,
  invitation: reusedInvitations,
  'own-process': sharedProcesses,
  'one-process': splitUsers,
  'shared-process': secondProcesses,
  'early-start': earlyStarts,
  room: crowdedNodes,
  exclusive: overlaps,
  drained: callsOnDrainedNodes,
  'bad-version': passedBadVersions,
  release: unwantedReleases,
  'step-order': stepsOutOfOrder,
  schedule: repeatedTicks,
} satisfies Record<string, (history: History) => string[]>
