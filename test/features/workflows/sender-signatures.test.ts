import { describe, expect, it } from 'vitest'
import { schemeOf } from '../../../src/features/workflows/webhooks/schemes.ts'

const standard = (name) => ({
  secret: 'whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw',
  seconds: 1_614_265_330,
  body: '{"test": 2432232314}',
  headers: {
    [`${name}-id`]: 'msg_p5jXN8AQM9LWM0D4loKWxJek',
    [`${name}-timestamp`]: '1614265330',
    [`${name}-signature`]: 'v1,g0hM9SsE+OTPJTGt/tmIKtSyZlE3uFJELVlNIOLJ1OE=',
  },
})

const vectors = [
  {
    source: "Slack's published example",
    verify: 'slack',
    secret: '8f742231b10e8888abcd99yyyzzz85a5',
    seconds: 1_531_420_618,
    body: 'token=xyzz0WbapA4vBCDEFasx0q6G&team_id=T1DC2JH3J&team_domain=testteamnow&channel_id=G8PSS9T3V&channel_name=foobar&user_id=U2CERLKJA&user_name=roadrunner&command=%2Fwebhook-collect&text=&response_url=https%3A%2F%2Fhooks.slack.com%2Fcommands%2FT1DC2JH3J%2F397700885554%2F96rGlfmibIGlgcZRskXaIFfN&trigger_id=398738663015.47445629121.803a0bc887a14d10d2c447fce8b6703c',
    headers: {
      'x-slack-request-timestamp': '1531420618',
      'x-slack-signature': 'v0=a2114d57b48eac39b9ad189dd8316235a7b4a8d21a10bd27519666489c69b503',
    },
  },
  {
    source: 'generateTestHeaderString of stripe 23.4.0, after a second signature',
    verify: 'stripe',
    secret: 'whsec_a_secret_of_this_test',
    seconds: 1_700_000_000,
    body: '{"id":"evt_1","pending_webhooks":2}',
    headers: {
      'stripe-signature': 't=1700000000,v1=00,v1=c3b3960b80f3b6621ae491b93d36fa5b17a9460151a459b0b55e8d32143f364a',
    },
  },
  {
    source: 'getHmac of @shopify/shopify-api 13.1.0',
    verify: 'shopify',
    secret: 'a secret of this test',
    body: '{"id":820982911946154508}',
    headers: { 'x-shopify-hmac-sha256': 'P86lDPH+p1wmrp19Eybt+Z2w78PwTYnJlUyRg1iTNFo=' },
  },
  {
    source: "Atlassian's published example",
    verify: 'jira',
    secret: "It's a Secret to Everybody",
    body: 'Hello World!',
    headers: { 'x-hub-signature': 'sha256=a4771c39fbe90f317c7824e83ddef3caae9cb3d976c214ace1f2937e133263c9' },
  },
  { source: "Svix's published example", verify: 'standard', ...standard('svix') },
  {
    source: "the example of Standard Webhooks, which GitLab's signing token follows",
    verify: 'gitlab',
    ...standard('webhook'),
  },
  {
    source: 'RFC 2202, in upper case',
    verify: { hmac: { header: 'X-Mac', algorithm: 'sha1', prefix: 'v1=' } },
    secret: 'Jefe',
    body: 'what do ya want for nothing?',
    headers: { 'x-mac': 'v1=00, v1=EFFCDF6AE5EB2FA2D27416D5F184DF9C259A7C79' },
  },
]

describe.each(vectors)('$source', (vector) => {
  function check(changes = {}) {
    const { verify, secret, seconds = 0, body, headers } = { ...vector, ...changes }
    return schemeOf(verify).check({ body: Buffer.from(body), headers, query: '', address: '' }, secret, seconds * 1000)
  }

  it('passes only with its own secret, body and time', async () => {
    expect(await check()).toBeNull()
    expect(await check({ secret: `${vector.secret}AAAB` })).toContain('does not match')
    expect(await check({ body: `${vector.body} ` })).toContain('does not match')
    expect(await check({ headers: {} })).toContain('is missing')
    const late = await check({ seconds: (vector.seconds ?? 0) + 301 })
    expect(late ?? 'passes').toContain(vector.seconds === undefined ? 'passes' : 'replay')
  })
})
