/**
 * A change of a server's definition can widen access: it may uncover hidden tools, or let users share a process or
 * files. This file detects such changes, so that the trust rule (../trust.ts) can check who makes them.
 */
import { readingsOf } from '../../../../mcp/upstream/listings/listing-filter.ts'
import type { ReachKey } from '../../../../model/server/server-keys.ts'
import type { ServerPolicy } from '../../../../model/server/server-policy.ts'
import { sharingOf } from '../../../../model/server/sharing.ts'
import { sameValue } from '../../../../std/same-value.ts'
import { covers, mayOverlap } from './patterns.ts'
import type { Entry } from './server-rule.ts'

/** One version, as it is written and with its defaults. */
export type Version = { readonly entry: Entry; readonly policy: ServerPolicy }

export type AccessChange = {
  readonly before: Version
  readonly after: Version
  /** A role that is restricted to the group, if there is one. */
  readonly roleHeldTo: (group: string) => string | undefined
}

/** Completes "this change of KEY would". */
type Effect = string | undefined

/** The first key whose change widens access, and how. */
export function widening(change: AccessChange): { readonly key: string; readonly effect: string } | undefined {
  const effects = Object.entries(effectsOf).flatMap(([key, effectOf]) => {
    const effect = effectOf(change)
    return effect === undefined ? [] : [{ key, effect }]
  })
  // Several keys yield the filters and the isolation, and the message should name one that has changed.
  const isWritten = ({ key }: { readonly key: string }): boolean => {
    const [name = ''] = key.split('.')
    return !sameValue(change.before.entry[name], change.after.entry[name])
  }
  return effects.find(isWritten) ?? effects[0]
}

/** `disabled` is stored apart from the versions, so the trust rule checks it by itself. */
const effectsOf: Readonly<Record<Exclude<ReachKey, 'disabled'>, (change: AccessChange) => Effect>> = {
  deny: offersMore,
  allow: offersMore,
  enforceCapabilities: offersMore,
  capabilities: offersMore,
  isolation: (change) => sharesProcesses(change) ?? sharesFiles(change),
  'placement.exclusive': sharesProcesses,
  questions: stopsAsking,
  protocol: (change) => mayShareSessions(change, change.before.policy.protocol !== change.after.policy.protocol),
  type: (change) => mayShareSessions(change, isSse(change.before) !== isSse(change.after)),
  pinning: ({ before, after }) =>
    before.policy.pinning === 'withhold' && after.policy.pinning !== 'withhold'
      ? 'offer tools that nobody has approved'
      : undefined,
  groups({ before, after, roleHeldTo }) {
    const joined = after.policy.groups.filter((group) => !before.policy.groups.includes(group))
    const role = joined.map(roleHeldTo).find((each) => each !== undefined)
    return role && `offer it to role "${role}"`
  },
}

function offersMore({ before: { policy: before }, after: { policy: after } }: AccessChange): Effect {
  const kind = (['tools', 'prompts', 'resources'] as const).find((each) => {
    const read = (patterns: readonly string[]): string[] => patterns.flatMap((pattern) => readingsOf(each, pattern))
    const allowedBy = ({ allow }: ServerPolicy): string[] => (allow[each].length === 0 ? ['*'] : read(allow[each]))
    const denied = read(after.deny[each])
    const allowed = allowedBy(after).filter((pattern) => !covers(denied, pattern))
    if (allowed.some((pattern) => !covers(allowedBy(before), pattern))) return true
    const lifted = read(before.deny[each]).filter((pattern) => !covers(denied, pattern))
    // A URI has several spellings, so patterns that look disjoint may still match the same one.
    return lifted.some((pattern) => allowed.some((other) => each === 'resources' || mayOverlap(pattern, other)))
  })
  return kind && `offer ${kind} that are hidden now`
}

function sharesProcesses({ before, after }: AccessChange): Effect {
  return separationOf(after.policy) < separationOf(before.policy)
    ? 'stop keeping its users apart, and let them share a process'
    : undefined
}

function stopsAsking({ before, after }: AccessChange): Effect {
  return after.policy.questions === false && before.policy.questions !== false
    ? 'stop it from asking its users for confirmation'
    : undefined
}

/** How firmly the entry keeps callers apart. A personal server keeps its accounts apart in any case. */
function separationOf(policy: ServerPolicy): number {
  const { keepsUserState, keepsSessionState, isPersonal, isInferred } = sharingOf(policy)
  if (keepsUserState || keepsSessionState) return 2
  return isPersonal || isInferred ? 1 : 0
}

function sharesFiles({ before, after }: AccessChange): Effect {
  const hasOwnFiles = (policy: ServerPolicy): boolean =>
    Boolean(policy.sandbox || policy.package) && sharingOf(policy).hasFilesPerUser
  return hasOwnFiles(before.policy) && !hasOwnFiles(after.policy)
    ? 'stop keeping its users apart, and let them share their files'
    : undefined
}

function mayShareSessions({ after: { policy } }: AccessChange, isChanged: boolean): Effect {
  const { isDeclared, isPersonal } = sharingOf(policy)
  return isChanged && !isDeclared && !isPersonal
    ? 'decide anew which sessions share a connection under isolation: auto'
    : undefined
}

const isSse = ({ entry }: Version): boolean => entry['type'] === 'sse'
