import { KnownSecrets } from '../../std/log/known-secrets.ts'

/** Hides a server's secrets in what it prints. */
export type Mask = {
  (text: string): string
  /** What to hide in its logs: every configured value, since servers print their environment. */
  readonly inLogs?: () => KnownSecrets
  /**
   * What to hide in its messages. Directories and plain URLs stay, because a caller needs them to understand an error.
   */
  readonly inMessages?: () => KnownSecrets
  /** What to hide in its descriptions and in the errors of runs: whatever looks secret, but no plain setting. */
  readonly inProse?: () => KnownSecrets
  /** What to hide in the rest of its listings. Clients send names, URIs and defaults back, so a guess would break calls. */
  readonly inNames?: () => KnownSecrets
  /** What to hide in a host or path that its sandbox has refused. A host often contains a setting, such as a region. */
  readonly inRefusals?: () => KnownSecrets
}

/** The mask with further secrets for what the process prints. */
export function alsoHiding(mask: Mask, secrets: readonly string[]): Mask {
  const further = new KnownSecrets(secrets)
  if (further.isEmpty) return mask
  const inLogs = mask.inLogs?.().with(secrets) ?? further
  return Object.assign((text: string) => mask(further.mask(text)), mask, { inLogs: () => inLogs })
}
