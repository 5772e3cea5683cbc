import { KnownSecrets } from '../../std/log/known-secrets.ts'
import type { MaskedSetting, TextKind } from '../../model/secrets.ts'

/**
 * Hides a server's secrets in what it prints. Its members give what to hide in each kind of text, and `guesses` gives
 * those of `inResults` that may be no secrets. `settings` gives those of `inResults` by their setting.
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
