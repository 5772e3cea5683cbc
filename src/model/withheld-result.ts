/** The error that replaces a result which a guard has refused. */
const marker = '" withheld its result'

export const withheldResultText = (policy: string, reason: string): string =>
  `The call ran, but policy "${policy}${marker}: ${reason}`

/** The guard's reason may quote the result. It is found by its text, because the error may be a replayed answer. */
export function withoutGuardReason(text: string): string {
  const at = text.indexOf(marker)
  return at === -1 ? text : text.slice(0, at + marker.length)
}
