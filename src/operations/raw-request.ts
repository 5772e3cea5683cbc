import { z } from 'zod'

/** An HTTP request as it arrived, for an operation that must verify a signature before anything is parsed. */
export type RawRequest = {
  readonly body: Buffer
  /** By lower-case name. */
  readonly headers: Readonly<Record<string, string>>
  /** As it was sent, without the question mark. It may hold a secret. */
  readonly query: string
  readonly address: string
}

export const rawRequest = z.custom<RawRequest>((value) => Buffer.isBuffer((value as RawRequest | undefined)?.body))
