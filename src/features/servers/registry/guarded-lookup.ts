import type { LookupFunction } from 'node:net'
import { isLinkLocal } from '../../../model/hosts.ts'
import { refusedAddressCode } from '../../../net/http-client/proxy-guard.ts'

/** Refuses names that resolve to a link-local address. It runs for every connection, which defeats DNS rebinding. */
export function guardedLookup(resolve: LookupFunction): LookupFunction {
  return (host, options, done) =>
    resolve(host, options, (error, found, family) => {
      if (error !== null) return done(error, found, family)
      const addresses = typeof found === 'string' ? [found] : found.map(({ address }) => address)
      if (!addresses.some(isLinkLocal)) return done(null, found, family)
      const refusal = new Error(`${host} resolves to a link-local address, which is never allowed`)
      return done(Object.assign(refusal, { code: refusedAddressCode }), [])
    })
}
