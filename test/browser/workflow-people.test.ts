/** The pages of those who start, approve and repair runs, each with the least role that can. */
import { afterAll, beforeAll, expect, it } from 'vitest'
import { startLocalCluster } from '../../scripts/lib/local-cluster.ts'
import { act, button, card, expectAccessible, expectText, link, open, row } from './browser.ts'
import { files, keyOf, request, serversReady } from './cluster.ts'

const text = { type: 'string' }
const write = (content) => ({ tool: 'files__write', arguments: { path: 'reply.txt', content, overwrite: true } })
const approval = {
  message: 'A customer asks:\n\n${{ inputs.question }} (https://shop.test/orders/7)',
  roles: ['support'],
  schema: {
    required: ['reply'],
    properties: {
      reply: { ...text, title: 'Reply' },
      refund: { type: 'number' },
      copies: { type: 'array', items: text },
      labels: { type: 'array', items: { enum: ['late', 'damaged'] } },
      cc: { ...text, default: 'everybody' },
      pin: text,
    },
  },
  data: {
    reply: 'Dear Ada,\nit ships today.',
    refund: 5,
    cc: 'di',
    copies: ['bo', 'cy'],
    labels: ['late'],
    pin: '${{ inputs.pin }}',
  },
}
const answer = {
  description: 'Answers a customer after a review.',
  inputs: {
    required: ['question'],
    properties: { question: text, pin: { ...text, writeOnly: true, default: 'secret-pin' } },
  },
  steps: { review: { approval }, send: write('${{ steps.review.output.data.reply }}') },
  finally: { tidy: { value: 1 } },
}
const poller = {
  concurrency: { max: 1 },
  steps: {
    post: {
      forEach: 'inputs.items',
      once: '${{ item }}',
      value: '${{ item == 0 ? fail("empty") : item }}',
      continueOnError: true,
    },
  },
  remember: { last: '${{ inputs.items[0] }}' },
}
let cluster, url

const api = (route, method?, body?) => request(`${url}/v1/${route}`, method, body)
const visit = (route, role) => open(`${url}/#/${route}`, keyOf(role))
const start = async (name, inputs = {}) => (await api(`workflows/${name}/runs?wait=true`, 'POST', { inputs })).id
const phone = { width: 390, height: 800 }

beforeAll(async () => {
  const apiKeys = ['admin', 'operator', 'viewer', 'client', 'support'].map((name) => ({
    name,
    key: keyOf(name),
    roles: [name],
  }))
  const auth = { roles: { support: { tools: ['files__read'] } }, apiKeys }
  cluster = await startLocalCluster({ nodes: 1, servers: { files }, config: { auth } })
  url = cluster.nodes[0].url
  await serversReady(url, 1)
  await api('workflows/answer', 'PUT', answer)
  await api('workflows/poller', 'PUT', poller)
})
afterAll(() => cluster?.stop())

it('lets a client start a workflow, and an approver edit its draft and find the decision again', async () => {
  const client = await visit('', 'client')
  await link(client, 'Workflows').click()
  await expectText(client.locator('tbody'), /^answer Answers a customer after a review.\s*$/)
  await expectAccessible(client, 'startable-list')
  await link(client, 'answer').click()
  await client.getByLabel('question').fill('Where is my order?')
  await expectAccessible(client, 'startable')
  await button(client, 'Start run').click()
  await expectText(client.locator('.notice'), 'It needs the role support')

  const page = await visit('', 'support')
  await link(page, 'Open the inbox').click()
  await row(page, 'answer / review').getByRole('link').first().click()
  expect(await card(page, 'Request').innerText()).toContain('asks:\n\nWhere')
  await expectText(page.locator('h1'), 'A customer asks: Where is my order?')
  expect(await card(page, 'Request').getByRole('link').getAttribute('href')).toBe('https://shop.test/orders/7')
  await expectAccessible(page, 'step-approval')
  await button(page, 'Approve').click()
  const dialog = page.getByRole('dialog')
  expect(await dialog.getByLabel('Reply').inputValue()).toBe(approval.data.reply)
  expect(await dialog.getByLabel('pin').inputValue()).toBe('[redacted]')
  await expectAccessible(page, 'step-form')
  await dialog.getByLabel('Reply').fill('It ships on Monday.')
  await dialog.getByLabel('refund').clear()
  await dialog.getByLabel(/^cc/).clear()
  await dialog.getByLabel('damaged').check()
  await dialog.getByLabel('Comment').fill('new date')
  await button(dialog, 'Approve').click()
  await expectText(card(page, 'Decisions'), 'approve key:support new date')
  await expectAccessible(page, 'step-decided')
  await link(page, 'Approvals').click()
  await link(page, 'Show earlier decisions').click()
  await expectText(row(page, 'answer / review'), /approved.*key:support/)
  await expectAccessible(page, 'step-history')

  await expectText(client.getByLabel('Run status'), 'succeeded')
  const { steps } = await api(`runs/${client.url().split('/').at(-1)}`)
  expect(steps.review.output.data).toEqual({
    reply: 'It ships on Monday.',
    cc: '',
    pin: '[redacted]',
    copies: ['bo', 'cy'],
    labels: ['late', 'damaged'],
  })
  for (const [section, heading] of Object.entries({ runs: 'Started', calls: 'Time' })) {
    await client.goto(`${url}/#/${section}`)
    await client.setViewportSize(phone)
    const { x, width } = await client.locator(`[data-heading="${heading}"]`).first().boundingBox()
    expect(x + width).toBeLessThan(phone.width)
    await expectAccessible(client, `own-${section}`)
  }
})

it('offers Approve on the run page only to an approver, and marks finally steps', async () => {
  const page = await visit(`runs/${await start('answer', { question: 'When?' })}`, 'admin')
  await button(page, 'Reject').waitFor()
  expect(await button(page, 'Approve').count()).toBe(0)
  await expectText(page.getByTitle('tidy: pending'), 'finally')
  await expectAccessible(page, 'run-restricted')

  await api('workflows/title', 'PUT', { steps: { review: { approval: { schema: text, data: 'A draft' } } } })
  const id = await start('title')
  await page.goto(`${url}/#/runs/${id}`)
  await act(page, 'Approve')
  await expectText(page.getByLabel('Run status'), 'succeeded')
  expect((await api(`runs/${id}`)).steps.review.output.data).toBe('A draft')
})

it('shows the writes that a retry repeats before it retries', async () => {
  const versionOf = (content, value) => ({ steps: { save: write(content), check: { value, dependsOn: 'save' } } })
  await api('workflows/mend', 'PUT', versionOf('one', '${{ fail("broken") }}'))
  const id = await start('mend')
  await api('workflows/mend', 'PUT', versionOf('two', 1))
  const page = await visit(`runs/${id}`, 'admin')
  await button(page, 'Retry run').click()
  const dialog = page.getByRole('dialog')
  await dialog.getByLabel('Definition').selectOption('latest')
  await button(dialog, 'Retry run').click()
  await expectText(dialog, 'a call of files__write that took effect, in save')
  expect((await api(`runs/${id}`)).status).toBe('failed')
  await expectAccessible(page, 'retry-repeats')
  await button(dialog, 'Retry and repeat').click()
  await expectText(page.getByLabel('Run status'), 'succeeded')
})

it('shows what a run has skipped and remembered, or why it has not', async () => {
  await start('poller', { items: [1, 2] })
  const page = await visit(`runs/${await start('poller', { items: [3, 2, 1] })}?step=post[1]`, 'viewer')
  await expectText(page.locator('.facts'), /Skipped by once 2.*has its key/)
  await button(page, 'Show').click()
  await expectText(card(page, 'Run inputs and outputs'), /Memory at the start.*"last": 1.*Remembered.*"last": 3/)
  await expectAccessible(page, 'run-memory')
  await page.goto(`${url}/#/runs/${await start('poller', { items: [0, 3] })}`)
  await expectText(page.locator('.notice'), /Memory:.*post/)
  await expectAccessible(page, 'run-memory-notice')
})

it('pads the facts of a card, and keeps a checkbox beside its text', async () => {
  const page = await visit('people/key:client', 'admin')
  const person = card(page, 'Person')
  expect((await person.locator('dt').first().boundingBox()).x).toBe((await person.locator('h2').boundingBox()).x)
  await expectAccessible(page, 'person')
  const client = await visit('setup', 'client')
  await client.setViewportSize(phone)
  const label = client.locator('label:has([type=checkbox])').last()
  const box = await label.locator('input').boundingBox()
  const textTop = await label.evaluate((element) => {
    const range = element.ownerDocument.createRange()
    range.selectNode(element.childNodes[1])
    return range.getClientRects()[0].y
  })
  expect(Math.abs(textTop - box.y)).toBeLessThan(8)
  await expectAccessible(client, 'setup-checkbox')
})

it("keeps the time under a chart's cursor off the links in its header", async () => {
  await api('tools/files__write/call', 'POST', { arguments: write('a').arguments })
  const page = await visit('overview', 'viewer')
  const chart = card(page, 'Error rate')
  await chart.locator('.u-over').hover()
  const { y, height } = await link(chart, 'Failed calls').boundingBox()
  expect((await chart.locator('.time').boundingBox()).y).toBeGreaterThan(y + height)
  await expectAccessible(page, 'chart-cursor')
})

it('asks before a change lets a workflow handle its items again', async () => {
  await api('workflows/mailer', 'PUT', { steps: { send: { forEach: [1], once: 'item', value: 1 } } })
  await start('mailer')
  const page = await visit('workflows/mailer', 'operator')
  const dialog = page.getByRole('dialog')
  await link(page, 'Edit').click()
  const definition = page.getByRole('textbox', { name: 'Definition', exact: true })
  await definition.fill((await definition.inputValue()).replace('send:', 'post:'))
  for (const answer of ['Close', 'Save anyway']) {
    await button(page, 'Save').click()
    await expectText(dialog, 'loses track of the keys of step "send"')
    await expectAccessible(page, 'workflow-consent')
    expect((await api('workflows/mailer')).version).toBe(1)
    await button(dialog, answer).click()
  }
  await expectText(page.locator('.page-header'), 'version 2')

  await start('mailer')
  await button(card(page, 'Versions'), 'Roll back').click()
  await button(dialog, 'Roll back').click()
  await expectText(dialog, 'loses track of the keys of step "post"')
  await expectAccessible(page, 'workflow-rollback-consent')
  expect((await api('workflows/mailer')).version).toBe(2)
  await button(dialog, 'Roll back anyway').click()
  await expectText(page.locator('.page-header'), 'version 3')
})
