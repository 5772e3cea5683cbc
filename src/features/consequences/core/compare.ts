/**
 * Finds what a change would break. It lists the faults of the cluster before the change and after it, such as a
 * workflow whose tool is missing. A new fault is a consequence of the change. Work that was broken before is reported
 * apart.
 */
import { orphanWarnings } from '../../workflows/core/memory/orphans.ts'
import { endedSecretText } from '../../workflows/webhooks/secrets.ts'
import type { Consequence } from '../operations.ts'
import { brokenRules, brokenWork, secretTarget } from './references.ts'
import type { Fault, Situation, Stored } from './situation.ts'
import { strandedBy, subjectClaimOf, type Wording } from './stored.ts'
import { liftedRules } from './lifted-rules.ts'

export type Comparison = { readonly consequences: Consequence[]; readonly broken: Consequence[] }

export function compareSituations(
  before: Situation,
  after: Situation,
  stored: readonly Stored[],
  wording: Wording,
): Comparison {
  const idOf = ({ kind, name, target }: Fault): string => JSON.stringify([kind, name, target])
  const known = new Set([...brokenWork(before), ...brokenRules(before)].map(idOf))
  const isNew = (fault: Fault): boolean => !known.has(idOf(fault))
  // A new rule that is mistyped strands nothing, and `security/rules/` reports it with a suggestion.
  const existed = ({ kind, name }: Fault): boolean =>
    kind === 'role'
      ? before.access.roles.has(String(name))
      : kind !== 'policy' || before.policies.some((each) => each.name === name)
  const work = brokenWork(after)
  const caused = [
    ...work.filter(({ target }) => target !== secretTarget),
    ...brokenRules(after).filter(existed),
  ].filter(isNew)
  return {
    consequences: [
      ...liftedRules(after),
      ...strandedBy({ before, after }, stored, wording),
      ...caused.map(({ kind, name, text }) => ({
        kind,
        name,
        text: kind === 'role' ? text : `after this change, ${text}`,
      })),
      ...endedSecrets(before, after),
      ...policiesOnOldIds(before, after),
      ...orphanedMemories(before, after),
    ],
    broken: work.filter((fault) => !isNew(fault)).map(({ kind, name, text }) => ({ kind, name, text })),
  }
}

/** A secret is lost even if its webhook does not work now, for example because it is paused. */
function endedSecrets(before: Situation, after: Situation): Consequence[] {
  return [...after.webhooks]
    .filter(([name, { secret }]) => secret === 'ended' && before.webhooks.get(name)?.secret !== 'ended')
    .map(([name]) => ({ kind: 'workflow', name, text: `after this change, ${endedSecretText(name)}` }))
}

/** Another subject claim gives every user another id, which an unchanged condition cannot know. */
function policiesOnOldIds(before: Situation, after: Situation): Consequence[] {
  const [old, next] = [before, after].map(({ access: { jwt } }) => jwt && subjectClaimOf(jwt))
  if (old === null || next === null || old === next) return []
  const readsUserIds = (when: string): boolean => {
    const namesUser = /["']jwt:[^"']/.test(when)
    const namesOnlyKinds = /["'](?:key:|jwt:["'])/.test(when)
    return namesUser || (/principal(?:\.id\b|\[["']id["']\])/.test(when) && !namesOnlyKinds)
  }
  return after.policies
    .filter(({ when }) => when !== null && readsUserIds(when) && before.policies.some((each) => each.when === when))
    .map(({ name }) => ({
      kind: 'policy',
      name,
      text: `policy ${name} stops matching the users that it knows by id, because ids now come from the claim ${next} instead of ${old}; update its condition`,
    }))
}

function orphanedMemories(before: Situation, after: Situation): Consequence[] {
  return [...(before.memories ?? [])].flatMap(([name, stored]) =>
    orphanWarnings(name, stored, after.memories?.get(name)).map((text): Consequence => ({
      kind: 'workflow',
      name,
      text,
    })),
  )
}
