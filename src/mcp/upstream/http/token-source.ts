/** Supplies the OAuth access tokens of one HTTP server. Promises reject with an error that holds no secret. */
export type TokenSource = {
  /** Null if the server has no token. Returns a promise only if the request has to wait for one. */
  current(): string | null | Promise<string | null>
  /** Replaces a token that the server answered with 401. */
  replace(rejected: string): Promise<string | null>
  /** The server has answered a request with this token: with a success, or else with 401. */
  answered?(token: string, isAccepted: boolean): void
  /** Receives the `WWW-Authenticate` header of a 401 or 403, for the next login. */
  challenged?(header: string): void
  /** The tokens to hide in text from the server. The array stays the same object until they change. */
  secrets(): readonly string[]
}
