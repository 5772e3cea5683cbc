/** Why a list of calls may be incomplete, in the words that the API, the CLI and the dashboard share. */
export const gapTexts = {
  unreachable: 'the node did not answer , so its calls are not shown',
  disabled: 'the node records no calls; set calls.enabled: true',
  removed: 'the node was removed or replaced, and its records left with it',
  crashed: 'the node stopped abruptly; calls that were in flight or had just ended have no record, and may have run',
  expired: 'calls older than calls.keepMs are not listed',
  'not-stored': 'calls were not stored, because of an older release, a restore, calls.keepMs or calls.enabled',
  'audit-off': 'successful calls are missing, because the audit log was off; audit.enabled: true keeps them',
  'audit-failed': 'successful calls are missing, because the audit log could not be written',
  'audit-rotated': 'successful calls are no longer kept, because the audit log has rotated; see audit.filesMax',
  'failures-dropped': 'some failed calls were dropped, because their caller had too many',
  'others-need-admin': "other people's calls are shown only to admins",
  'storage-failed': 'stored calls could not be written or read; see "quorate node logs"',
  'timed-out': 'the search ran out of time; repeat it, or choose a shorter range',
} as const

export type GapReason = keyof typeof gapTexts

/** A period of which a node cannot list every call. Both bounds are inclusive, and an absent one is open. */
export type Gap = { readonly reason: GapReason; readonly from?: number | undefined; readonly to?: number | undefined }

/** A list of failures counts at most so many cancelled calls. */
export const cancelledCountMax = 1000

export function overlaps(gap: Gap, from = 0, to = Infinity): boolean {
  return Math.max(gap.from ?? 0, from) <= Math.min(gap.to ?? Infinity, to)
}

/** One sentence for each reason, with its nodes and the period that spans their gaps. */
export function describeGaps(
  gaps: readonly (Gap & { readonly node: string; readonly message: string })[],
  timeText: (time: number) => string,
): string[] {
  return [...new Set(gaps.map(({ message }) => message))].map((message) => {
    const alike = gaps.filter((gap) => gap.message === message)
    const nodes = [...new Set(alike.map(({ node }) => node))].sort().join(', ')
    const from = Math.min(...alike.map((gap) => gap.from ?? 0))
    const to = Math.max(...alike.map((gap) => gap.to ?? Infinity))
    const period = (from > 0 ? ` from ${timeText(from)}` : '') + (to < Infinity ? ` until ${timeText(to)}` : '')
    return `on ${nodes}${period}: ${message}`
  })
}

export function describeCancelled(count: number): string {
  if (count === 1) return '1 call that its client cancelled or gave up'
  return `${count >= cancelledCountMax ? 'at least ' : ''}${count} calls that their clients cancelled or gave up`
}
