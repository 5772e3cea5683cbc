import { expect, it } from 'vitest'
import { requestExchange } from '../../../../src/features/security/identity/exchange-request.ts'

const issuer = 'https://id.example.org'
/** Refuses every request, and so shows where one would have gone. */
const guard = {
  check(url) {
    throw new Error(`to ${url}`)
  },
}
const exchange = (oauth) =>
  requestExchange({
    target: { name: 'crm', urls: ['https://crm.example.org/mcp'], oauth, isRegistered: false },
    subjectToken: 'token',
    issuer,
    issuerGuard: guard,
    signIn: { login: { clientId: 'cluster', tokenUrl: 'https://tokens.example.org/token' }, guard },
    signal: new AbortController().signal,
  })

it("sends a file's client secret to no stored address that the file does not name", async () => {
  const own = { clientId: 'crm', clientSecret: 'from-the-file' }
  await expect(exchange(own)).rejects.toThrow(`set oauth.issuer to "${issuer}"`)
  await expect(exchange({ ...own, issuer })).rejects.toThrow(`to ${issuer}`)
  await expect(exchange({})).rejects.toThrow('to https://tokens.example.org')
})
