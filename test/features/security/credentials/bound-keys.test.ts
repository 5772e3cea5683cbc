import { expect, it } from 'vitest'
import { isBoundKey, NamedCredentials } from '../../../../src/features/security/credentials/named/named-credentials.ts'
import { serverKeys } from '../../../../src/model/server/server-keys.ts'

it('calls exactly those keys of an entry bound that change the digest of its recipient', () => {
  const named = new NamedCredentials({ sealer: { sign: (identity) => identity } })
  const changesDigest = (key) => named.recipientOf('s', { [key]: 'value' }) !== named.recipientOf('s', {})
  const keys = Object.keys(serverKeys)
  expect(keys.filter(isBoundKey)).toEqual(keys.filter(changesDigest))
})
