import { expect, it } from 'vitest'
import { shownCall } from '../../../../src/features/security/approvals/shown-call.ts'

const given = { amount: 5, tokenAddress: '0xabc' }
const call = {
  params: JSON.stringify({ name: 'pay', arguments: given, _meta: { progressToken: 1, account: 'a', apiKey: 'k' } }),
  forwardedHeaders: { 'x-tenant': 'acme', 'x-api-token': 't', 'x-renamed': 'r', 'x-other': 'Bearer abc' },
}

async function shownTo(reader, isComplete = true) {
  const secrets = {
    maskArguments: async (_, shown) => ({ shown, isComplete }),
    isSecretHeader: (_, name) => name === 'x-renamed',
  }
  const { headers, ...raw } = await shownCall(call, reader, secrets)
  return { headers, arguments: JSON.parse(raw.arguments.text), otherParams: JSON.parse(raw.otherParams.text) }
}

const secretHeaders = { 'x-api-token': '[redacted]', 'x-renamed': '[redacted]', 'x-other': '[redacted]' }
const otherParams = { _meta: { account: 'a', apiKey: '[redacted]' } }

it('shows an approver all that is sent, also an argument that only looks secret', async () => {
  expect(await shownTo('approver')).toEqual({
    arguments: given,
    headers: { ...secretHeaders, 'x-tenant': 'acme' },
    otherParams,
  })
})

it('shows a viewer no header value and nothing that looks secret', async () => {
  expect(await shownTo('viewer')).toEqual({
    arguments: { amount: 5, tokenAddress: '[redacted]' },
    headers: { ...secretHeaders, 'x-tenant': '[redacted]' },
    otherParams,
  })
})

it('shows arguments whose secrets are unknown only to the caller and to those who decide', async () => {
  const shown = await Promise.all(['caller', 'approver', 'operator', 'viewer'].map((reader) => shownTo(reader, false)))
  expect(shown.map((each) => each.arguments)).toEqual([given, given, null, null])
})
