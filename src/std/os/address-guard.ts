import type { LookupFunction } from 'node:net'

/** Limits where a request may go whose address came through the API, and not from this node's file. */
export type AddressGuard = {
  /** Throws an OperatingError for a refused URL. */
  check(url: string): void
  /** Refuses a name that resolves to a refused address. */
  readonly lookup: LookupFunction
}
