/** The `user:password@` of a URL as the value of an `Authorization` header; undefined if the URL has none. */
export function basicAuthorization(url: string): string | undefined {
  const { username = '', password = '' } = URL.canParse(url) ? new URL(url) : {}
  if (username + password === '') return undefined
  // The parser has percent-encoded everything beyond ASCII, so each character becomes one byte.
  const bytes = `${username}:${password}`.replaceAll(/%([\da-f]{2})/gi, (_, hex: string) =>
    String.fromCodePoint(Number.parseInt(hex, 16)),
  )
  return `Basic ${Buffer.from(bytes, 'latin1').toString('base64')}`
}
