import { expect, it } from 'vitest'
import { isInRealm, partsOfRealm, realmOf } from '../../../src/model/identity/realm.ts'

const issuer = 'https://id.example.org'
const [bySub, byOid] = ['sub', 'oid'].map((subjectClaim) => ({ issuer, subjectClaim }))

it('keeps the issuer as the realm of sub, and tells other claims apart', () => {
  expect([realmOf({ issuer }), realmOf(bySub)]).toEqual([issuer, issuer])
  expect([bySub, byOid].map(realmOf).map(partsOfRealm)).toEqual([bySub, byOid])
})

it('counts a user who was stored without an issuer only to the realm of sub', () => {
  expect([bySub, byOid, null].map((jwt) => isInRealm({ id: 'jwt:ada' }, jwt))).toEqual([true, false, false])
})
