/** The checks that judge the record of a whole seed, by the name under which they report. */
import type { Stage } from '../stage.ts'
import { forbiddenWrites, writesPastPolicies } from './access.ts'
import { wrongRepeats } from './keys.ts'
import {
  callsOnDrainedNodes,
  earlyStarts,
  falseNotices,
  processesOfRevokedKeys,
  splitUsers,
  trustsHint,
} from './processes.ts'
import { leaks, lostWrites, wrongEffects } from './promises.ts'
import { mayGoUnnoticed } from './unnoticed-losses.ts'
import { staleAnswers } from './versions.ts'

export const historyChecks: Record<string, (stage: Stage) => string[]> = {
  effects: ({ calls, effects }) => wrongEffects(calls, effects),
  'own-writes': (stage) => stage.plan.servers.flatMap((server) => lostWritesOf(stage, server)),
  leak: ({ sights }) => leaks(sights),
  access: (stage) => [...forbiddenWrites(stage), ...writesPastPolicies(stage)],
  keys: wrongRepeats,
  version: staleAnswers,
  notice: falseNotices,
  processes: (stage) => [...earlyStarts(stage), ...splitUsers(stage), ...processesOfRevokedKeys(stage)],
  drain: callsOnDrainedNodes,
}

function lostWritesOf(stage: Stage, { name }): string[] {
  const calls = stage.calls.filter(({ client }) => client.server === name)
  const isExcused = (write, read): boolean => trustsHint(stage, write) || mayGoUnnoticed(stage, write, read)
  return lostWrites(calls, isExcused).map((detail) => `${name}: ${detail}`)
}
