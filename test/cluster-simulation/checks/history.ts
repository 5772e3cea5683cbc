/** The checks that judge the record of a whole seed, by the name under which they report. */
import type { Stage } from '../stage.ts'
import { forbiddenWrites, writesPastPolicies } from './access.ts'
import { wrongRepeats } from './keys.ts'
import { callsOnDrainedNodes, earlyStarts, falseNotices, processesOfRevokedKeys, splitUsers } from './processes.ts'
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

function lostWritesOf(stage: Stage, { name, hint, lostState }): string[] {
  // With `notify`, the manual lets a call that needed an approval trust the tool's hint.
  const trustsHint = ({ word }): boolean => hint === 'false' && lostState === 'notify' && stage.approvedAt.has(word)
  const calls = stage.calls.filter(({ client }) => client.server === name)
  const isExcused = (write): boolean => trustsHint(write) || mayGoUnnoticed(stage, write)
  return lostWrites(calls, isExcused).map((detail) => `${name}: ${detail}`)
}
