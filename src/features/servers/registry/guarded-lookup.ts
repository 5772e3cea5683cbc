import type { LookupFunction } from 'node:net'
import { isLinkLocal } from '../../../model/hosts.ts'
import { refusedAddressCode } from '../../../net/http-client/proxy-guard.ts'

/**
 * Refuses names that resolve to a refused address, by default a link-local one. It runs for every connection, which
 * defeats DNS rebinding.
 */
export function guardedLookup(resolve: LookupFunction, isRefused = isLinkLocal): LookupFunction {
  return (host, options, done) =>
    resolve(host, options, (error, found, family) => {
      if (error !== null) return done(error, found, family)
      const addresses = typeof found === 'string' ? [found] : found.map(({ address }) => address)
      if (!addresses.some(isRefused)) return done(null, found, family)
      const refusal = new Error(
        `${host} resolves to ${isRefused === isLinkLocal ? 'a link-local address, which is never' : 'an address that is not'} allowed`,
      )
      return done(Object.assign(refusal, { code: refusedAddressCode }), [])
    })
}
