/** Signed URLs with which an outside system sends one signal without a key. */
import type { RuntimeOptions } from './options.ts'

/** A retry of the run that repeats the step starts a new round, so a late webhook of the earlier one is refused. */
export type SignalAddress = { readonly id: string; readonly step: string; readonly round: number }

const context = 'workflow signal'
const signedText = ({ id, step, round }: SignalAddress): string => JSON.stringify([id, step, round])

export const signalTokens = /qsig_\d+_[\w-]+/g

export function signalUrl(
  { sealer, publicUrl }: Pick<RuntimeOptions, 'sealer' | 'publicUrl'>,
  address: SignalAddress,
): string {
  const token = `qsig_${address.round}_${sealer.sign(signedText(address), context)}`
  return `${publicUrl()}/v1/signals/${address.id}/${encodeURIComponent(address.step)}/${token}`
}

/** Returns the round for which the token was issued, or null if it is not valid for this step. */
export function verifySignalToken(
  sealer: RuntimeOptions['sealer'],
  { id, step, token }: { id: string; step: string; token: string },
): number | null {
  const [, digits, signature = ''] = /^qsig_(\d{1,9})_([\w-]+)$/.exec(token) ?? []
  const round = Number(digits)
  return sealer.verify(signature, signedText({ id, step, round }), context) ? round : null
}
