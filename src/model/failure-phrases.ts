/**
 * Failures that share their released code with others. A run's records, its saved tests and older nodes keep only a
 * code and a message, so these phrases identify them and must not change.
 */
type Failure = { readonly code: string; readonly message: string }

export const lostStatePhrase = "lost this session's state"

export function isLostState({ code, message }: Failure): boolean {
  return code !== 'tool-error' && message.includes(lostStatePhrase)
}

/** A policy has denied the call only because its guard gave no verdict. */
export function isGuardFailure({ code, message }: Failure): boolean {
  return code === 'denied' && /: its guard (?!refused)/.test(message)
}

/** A retry would keep the result in which the value is masked. */
export const maskedValueAdvice = "if that value is no secret, list it in the server's api.public and start a new run"

export const maskedSecretAdvice = 'if it is a secret, move it into a credential'

/** A retry runs with the rights of whoever started the run, so it would be denied again. */
export function isStarterGone({ code, message }: Failure): boolean {
  return code !== 'tool-error' && /started this run (?:is no longer valid|has been removed)/.test(message)
}
