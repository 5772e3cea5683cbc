/** Join token limits, shared by the HTTP API, the commands and their codec. */

/** Maximum unexpired tokens, and maximum stored tokens. A new token evicts the one that expired first. */
export const joinTokensMax = 256
export const joinTokensKnownMax = 1024
/** The range and default of the time from creation to expiry. */
export const joinTokenLifetimeMinMs = 1000
export const joinTokenLifetimeMaxMs = 7 * 24 * 60 * 60 * 1000
export const joinTokenLifetimeDefaultMs = 60 * 60 * 1000
/** How many nodes one token admits. */
export const joinTokenUsesMax = 100
export const joinTokenUsesDefault = 1
/** In UTF-16 units. */
export const joinTokenNoteMax = 200
/** How long an expired token is retained, in log time, so that its holder is told that it has expired. */
export const joinTokenKnownForMs = 24 * 60 * 60 * 1000

/** 16 hexadecimal digits. */
export function isJoinTokenId(text: string): boolean {
  return /^[0-9a-f]{16}$/.test(text)
}
