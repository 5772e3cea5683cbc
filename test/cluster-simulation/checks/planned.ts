/**
 * A planned change makes no call wait for a start, and fails none but for the notification of lost state. Only quiet
 * seeds are checked for this: they have one change, or one pair, on a settled cluster.
 */
import type { History } from '../history.ts'
import { slowStartMs } from '../options.ts'
import { isExempt } from './exemptions.ts'
import { isLossNotice } from './promises.ts'

export function disturbedCalls(history: History, settledAt: number): string[] {
  const allowed = history.calls.filter((call) => !isExempt(history, 'refusedCall', call))
  return allowed.flatMap((call, index) => {
    const { client, tool, began, first } = call
    // The first call has its own check, so a repeat that gets its outcome adds nothing.
    const sharesOutcome = first?.error !== undefined && (call.error ?? first.error).code === first.error.code
    if (began < settledAt || sharesOutcome) return []
    const previous = allowed.slice(0, index).findLast((each) => each.client === client && each.tool !== 'repeat')
    const problem = failureOf(history, call) ?? waitOf(history, call, previous)
    if (problem === null) return []
    return `${problem}: a ${client.kind} client with ${client.state} state called ${client.server}__${String(tool)} at ${began / 1000} s`
  })
}

function failureOf(history: History, call): string | null {
  if (call.hasLostSession) return 'a session has ended'
  if (isLossNotice(call)) {
    const lastWrite = history.calls.findLast(
      (each) => each.client === call.client && each.process && each.ended <= call.began && each.tool === 'put',
    )
    return isExempt(history, 'plannedLoss', { call, lastWrite }) ? null : 'state was lost without a change'
  }
  if (call.error === undefined || isExempt(history, 'failedCall', call)) return null
  return `a call failed with ${call.error.code} (${call.error.message})`
}

function waitOf(history: History, call, previous): string | null {
  const { client, began, ended } = call
  if (history.server(client.server).start !== 'slow' || ended - began < slowStartMs) return null
  return isExempt(history, 'waitingCall', { call, previous }) ? null : `a call waited ${ended - began} ms for a start`
}
