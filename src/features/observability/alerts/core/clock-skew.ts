/** What the status and the alert `clock_skew` say about wrong clocks. */
import type { Condition } from './tracker.ts'

export function clockSkews(skews: readonly { readonly node: string; readonly aheadMs: number }[]): Condition[] {
  return skews.map(({ node, aheadMs }) => ({
    rule: 'clock_skew',
    subject: node,
    message: `the clock of node ${node} is ${durationOf(aheadMs)} ${aheadMs > 0 ? 'ahead of' : 'behind'} the cluster's time; synchronize the nodes' clocks`,
  }))
}

/** Log time never decreases, so it stays ahead after most clocks were ahead. */
export function logTimeWarnings(aheadMs: number): string[] {
  if (aheadMs < 60_000) return []
  return [
    `log time is up to ${durationOf(aheadMs)} ahead of the clocks, which were set back; it runs at half speed until they catch up, so now() in workflows is ahead and expiry is late`,
  ]
}

function durationOf(ms: number): string {
  const seconds = Math.abs(ms) / 1000
  if (seconds < 120) return `${Math.round(seconds)} s`
  return seconds < 7200 ? `${Math.round(seconds / 60)} min` : `${Math.round(seconds / 3600)} h`
}
