/** Prints members and autopilot. */
import type { MemberView } from '../../features/cluster/membership/schemas.ts'
import { memberState } from '../../model/shown-states.ts'
import { durationInWords } from '../../std/text/duration.ts'
import { fieldText, objectOf } from '../client.ts'

type Row = Readonly<Record<string, unknown>>

/** A member's state as the dashboard names it, and for how long it has been down. Only for a terminal. */
export function memberStateText(member: Row): string {
  const { downSince } = member
  const state = memberState({ draining: 'no', ...member } as MemberView)
  return state === 'down' && typeof downSince === 'number'
    ? `down for ${durationInWords(Date.now() - downSince)}`
    : state
}

/** Autopilot's target, its next step, and its reasons for holding back others. */
export function autopilotPairs(autopilot: unknown): (readonly [string, string])[] {
  if (typeof autopilot !== 'object' || autopilot === null) return []
  const decided = objectOf(autopilot)
  const next = objectOf(decided['next'])
  const holds = Array.isArray(decided['holds']) ? decided['holds'].map(String) : []
  const does =
    'kind' in next ? [`${fieldText(next, 'kind')} ${fieldText(next, 'node')}: ${fieldText(next, 'why')}`] : []
  const target = fieldText(decided, 'voterTarget')
  const wants = `voter target ${target}; ${fieldText(decided, 'failureTolerance')} more may fail`
  return [wants, ...does, ...holds].map((text) => ['autopilot', text] as const)
}
