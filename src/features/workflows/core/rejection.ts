/** A rejected approval stores who decided, and why, in the message of its error. */
export type Rejection = { readonly by: string | null; readonly comment: string | null }

export function rejectionText({ by, comment }: Rejection): string {
  return `rejected${by === null ? '' : ` by ${by}`}${comment === null ? '' : `: ${comment}`}`
}

export function parseRejection(text: string): Rejection {
  const [, by = null, comment = null] = /^rejected(?: by (.+?))?(?:: (.*))?$/s.exec(text) ?? []
  return { by, comment }
}
