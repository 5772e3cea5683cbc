import { createHmac } from 'node:crypto'
import { expect, it } from 'vitest'
import { note, withTeam } from './team.ts'

const secret = 'a+secret/of-this-test'
const form = { 'content-type': 'application/x-www-form-urlencoded' }
const mac = (text, encoding = 'hex') => createHmac('sha256', secret).update(text).digest(encoding)

function withWebhook(webhook, scenario, more = {}) {
  const config = { audit: { arguments: true } }
  return withTeam({ config }, async ({ cluster, must, reach, runs }) => {
    const { warnings } = await must('ana', 'PUT /workflows/w', { webhook, steps: { a: note('hello') }, ...more })
    await must('ana', 'POST /workflows/w/webhook-secret', { secret })
    await scenario({
      cluster,
      warnings,
      seconds: String(Math.floor(cluster.time.wall / 1000)),
      post: (body, headers = {}, query = '') => cluster.send(null, `POST /hooks/w${query}`, body, { headers }),
      inputs: async () =>
        Promise.all((await runs()).toReversed().map(async ({ id }) => (await reach(id, 'succeeded')).inputs)),
    })
  })
}

it("answers Slack's tests of the URL, commands, buttons and repeated events", () =>
  withWebhook({ verify: 'slack' }, async ({ cluster, post, seconds, inputs }) => {
    async function signed(body, headers = {}) {
      const signature = {
        'x-slack-request-timestamp': seconds,
        'x-slack-signature': `v0=${mac(`v0:${seconds}:${body}`)}`,
      }
      const { status, text } = await post(body, { ...headers, ...signature })
      return `${status} ${text.trim()}`
    }
    const test = '{"type":"url_verification","challenge":"abc"}'
    expect([await signed(test), (await post(test)).status]).toEqual(['200 {"challenge":"abc"}', 401])
    expect((await post('ssl_check=1&token=x', form)).status).toBe(200)
    for (const name of ['w', 'unknown']) expect((await cluster.send(null, `HEAD /hooks/${name}`)).status).toBe(200)
    for (const body of ['token=old&text=a+b', 'payload=%7B%22n%22%3A1%7D'])
      expect(await signed(body, form)).toBe('200 ')
    for (const body of ['{"event_id":"E1"}', '{"event_id":"E1","again":1}']) expect(await signed(body)).toBe('200 ')
    expect(await inputs()).toEqual([{ text: 'a b' }, { n: 1 }, { event_id: 'E1' }])
  }))

it("knows a repeat of Stripe's event by its id", () =>
  withWebhook({ verify: 'stripe' }, async ({ post, seconds, inputs }) => {
    for (const body of ['{"id":"a","pending_webhooks":2}', '{"id":"a","pending_webhooks":1}', '{"id":"b"}'])
      expect((await post(body, { 'stripe-signature': `t=${seconds},v1=${mac(`${seconds}.${body}`)}` })).status).toBe(
        200,
      )
    expect((await inputs()).map(({ id }) => id)).toEqual(['a', 'b'])
  }))

it("tells Shopify's topics apart, and hides the signature", () =>
  withWebhook({ verify: 'shopify', inputs: 'headers' }, async ({ post, inputs }) => {
    const headers = { 'x-shopify-hmac-sha256': mac('{}', 'base64'), 'x-shopify-event-id': '1' }
    for (const topic of ['create', 'paid', 'paid']) await post('{}', { ...headers, 'x-shopify-topic': topic })
    expect((await inputs()).map((each) => each['x-shopify-topic'])).toEqual(['create', 'paid'])
    expect(JSON.stringify(await inputs())).not.toContain('hmac')
  }))

it.each([
  ['gitlab', (token) => [{ 'x-gitlab-token': token }]],
  [{ token: { header: 'X-Auth' } }, (token) => [{ 'x-auth': token }]],
  [{ token: { basic: true } }, (token) => [{ authorization: `Basic ${btoa(`anyone:${token}`)}` }]],
  [{ token: { query: 'k' } }, (token) => [{ 'x-original-uri': `/w?k=${token}` }, `?a=1&k=${token}`]],
  [{ token: { query: 'code' } }, (token) => [{}, `?code=${encodeURIComponent(token)}`]],
])('takes the token of %j, and shows it nowhere', (verify, sending) =>
  withWebhook({ verify, inputs: 'headers' }, async ({ cluster, post, inputs }) => {
    const statuses = []
    for (const given of [sending(secret), sending('another'), []]) statuses.push((await post('{}', ...given)).status)
    expect(statuses).toEqual([200, 401, 401])
    const shown = [await inputs(), await cluster.admin('GET /audit?action=webhook.receive'), cluster.lines]
    expect(JSON.stringify(shown)).not.toMatch(/of-this-test|Basic /)
  }),
)

it('lets webhook.key find the repeats of a sender without ids', () =>
  withWebhook(
    { verify: 'token', when: 'has(body.id)', key: 'order-${{ body.id }}' },
    async ({ post, inputs, warnings }) => {
      const statuses = []
      for (const body of [{ id: 1 }, { id: 1, again: true }, { id: 2 }, { id: null }, { id: '' }, {}])
        statuses.push((await post(body, { authorization: `Bearer ${secret}` })).status)
      expect([warnings, statuses, await inputs()]).toEqual([[], [202, 202, 202, 400, 400, 204], [{ id: 1 }, { id: 2 }]])
    },
  ))

it('lets webhook.key tell equal bodies apart, with a warning', () =>
  withWebhook({ verify: 'github', key: 'headers["x-github-delivery"]' }, async ({ post, inputs, warnings }) => {
    for (const id of 'abb') await post('{}', { 'x-hub-signature-256': `sha256=${mac('{}')}`, 'x-github-delivery': id })
    expect(await inputs()).toHaveLength(2)
    expect(warnings).toEqual([expect.stringContaining('does not cover the header x-github-delivery')])
  }))

it('reads a multipart form, and refuses one that is cut off', async () => {
  const fields = new FormData()
  for (const tag of ['ü', 'b']) fields.append('tag', tag)
  fields.append('größe', '007')
  fields.append('scan', new Blob([Buffer.from([0xff, 0])], { type: 'image/png' }), 'a.png')
  const encoded = new Response(fields)
  const headers = { authorization: `Bearer ${secret}`, 'content-type': encoded.headers.get('content-type') }
  const body = Buffer.from(await encoded.arrayBuffer())
  await withWebhook({ verify: 'token' }, async ({ post, inputs }) => {
    expect((await post(body, headers)).status).toBe(202)
    for (let length = 5; length < body.length - 6; length += 13)
      expect((await post(body.subarray(0, length), headers)).status).toBe(400)
    expect(await inputs()).toEqual([
      { tag: ['ü', 'b'], größe: '007', scan: { filename: 'a.png', contentType: 'image/png', base64: '/wA=' } },
    ])
  })
})

const multipartOf = (...parts: [name: string, bytes: string, type?: string][]) =>
  parts
    .map(([name, bytes, type]) => {
      const head = [`Content-Disposition: form-data; name="${name}"`, ...(type ? [`Content-Type: ${type}`] : [])]
      return `--b\r\n${head.join('\r\n')}\r\n\r\n${bytes}\r\n`
    })
    .join('') + '--b--\r\n'
const sendingBytes = (post) => (body: string) =>
  post(Buffer.from(body, 'latin1'), {
    authorization: `Bearer ${secret}`,
    'content-type': body.startsWith('--b') ? 'multipart/form-data; boundary=b' : form['content-type'],
  })

it('decodes each part of a multipart form in its own charset', () =>
  withWebhook({ verify: 'token' }, async ({ post, inputs }) => {
    const body = multipartOf(
      ['latin', 'M\xFCller', 'text/plain; charset=iso-8859-1'],
      ['unlabelled', 'M\xC3\xBCller'],
      ['mislabelled', 'M\xC3\xBCller', 'text/plain; charset=ISO-8859-1'],
      ['wide', 'B\0o\0', 'text/plain; charset=utf-16le'],
      ['japanese', '\x93\xFA\x96\x7B', 'text/plain; Charset="Shift_JIS"'],
    )
    expect((await sendingBytes(post)(body)).status).toBe(202)
    expect(await inputs()).toEqual([
      { latin: 'Müller', unlabelled: 'Müller', mislabelled: 'Müller', wide: 'Bo', japanese: '日本' },
    ])
  }))

it('refuses a field that cannot be decoded only if an expression reads it', () => {
  const webhook = { verify: 'token', inputs: { order: '${{ body.order }}', note: '${{ body.?note.orValue("") }}' } }
  return withWebhook(webhook, async ({ post, inputs }) => {
    const send = sendingBytes(post)
    const accepted = [
      'name=M%FCller&order=1',
      'order=2&payload=%C3&gr%F6%DFe=5',
      'order=3&name=M%FCller&_charset_=none',
      multipartOf(['name', 'M\xFCller'], ['order', '4']),
    ]
    for (const body of accepted) expect((await send(body)).status).toBe(202)
    for (const body of ['order=%FC', 'order=5&note=%FC', 'order=6&note=%FC&note=a'])
      expect(await send(body)).toMatchObject({ status: 400, text: expect.stringContaining('_charset_') })
    expect((await send('name=M%FCller')).text).toMatch(/no such key: order/i)
    expect(await inputs()).toEqual(['1', '2', '3', '4'].map((order) => ({ order, note: '' })))
  })
})

it.each([
  ['reads another input', { outputs: { order: '${{ inputs.order }}' } }, 202],
  ['reads it in a block', { steps: { a: { steps: { b: { value: '${{ inputs.?name.orValue("") }}' } } } } }, 400],
  ['tests for it', { steps: { a: { value: 1, when: 'has(inputs.name)' } } }, 400],
  ['reads it in a concurrency key', { concurrency: { max: 1, key: '${{ inputs["name"] }}' } }, 400],
  ['reads all inputs', { outputs: 'inputs' }, 400],
  ['declares it', { inputs: { properties: { name: { default: 'nobody' } } } }, 400],
])('answers a body with an undecodable field, without webhook.inputs, if the workflow %s', (_, definition, status) =>
  withWebhook(
    { verify: 'token' },
    async ({ post, inputs }) => {
      for (const body of ['order=7&name=M%FCller', multipartOf(['name', 'M\xFCller'], ['order', '7'])]) {
        const answer = await sendingBytes(post)(body)
        expect([answer.status, answer.text.includes('_charset_')]).toEqual([status, status === 400])
      }
      expect(await inputs()).toEqual(status === 202 ? [{ order: '7' }, { order: '7' }] : [])
    },
    definition,
  ),
)

it('decodes a form in the charset that it names, and refuses bytes that fit none', () =>
  withWebhook({ verify: 'token', inputs: 'body' }, async ({ post, inputs }) => {
    const send = (body, type = '') =>
      post(Buffer.from(body, 'latin1'), {
        authorization: `Bearer ${secret}`,
        'content-type': form['content-type'] + type,
      })
    const accepted = [
      ['n=M%FCller', '; charset=ISO-8859-1', 'Müller'],
      ['n=M\xFCller', ';charset="latin1"', 'Müller'],
      ['n=M%C3%BCller', '; charset=ISO-8859-1', 'Müller'],
      ['n=5+%80&charset=windows-1252', '', '5 €'],
      ['_charset_=Shift_JIS&n=%93%FA%96%7B', '', '日本'],
      ['n=5%+a=%2B%C3%BC&charset=koi8-r', '', '5% a=+ü'],
    ]
    for (const [body, type] of accepted) await send(body, type)
    for (const type of ['', '; charset=utf-8', '; charset=none'])
      expect(await send('n=M%FCller', type)).toMatchObject({ status: 400, text: expect.stringContaining('charset') })
    expect((await inputs()).map(({ n }) => n)).toEqual(accepted.map(([, , text]) => text))
  }))
