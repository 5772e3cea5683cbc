import { KnownSecrets } from '../../std/log/known-secrets.ts'
import type { MaskedSetting, TextKind } from '../../model/secrets.ts'

/**
 * A function that hides a server's secrets in what it prints. Its properties give the secrets to hide in each kind of
 * text, such as `inLogs` and `inResults`. `guesses` gives the values of `inResults` that may not be secrets, and
 * `settings` gives the values of `inResults` with the setting that each comes from.
 */
export type Mask = ((text: string) => string) & { readonly [Kind in TextKind | 'guesses']?: () => KnownSecrets } & {
  readonly settings?: () => readonly MaskedSetting[]
}

/** The mask with further secrets for what the process prints. */
export function alsoHiding(mask: Mask, secrets: readonly string[]): Mask {
  const further = new KnownSecrets(secrets)
  if (further.isEmpty) return mask
  const inLogs = mask.inLogs?.().with(secrets) ?? further
  return Object.assign((text: string) => mask(further.mask(text)), mask, { inLogs: () => inLogs })
}
