/** What the page does when the cluster changes under it, an answer is late, or an input repeats. */
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { startLocalCluster } from '../../scripts/lib/local-cluster.ts'
import { button, card, expectText, link, open, stat } from './browser.ts'
import { files, request, serversReady, sql } from './cluster.ts'

let cluster, url

beforeAll(async () => {
  cluster = await startLocalCluster({ nodes: 1, servers: { files, sql } })
  url = cluster.nodes[0].url
  await serversReady(url, 2)
  await request(`${url}/v1/workflows/gate`, 'PUT', { steps: { review: { approval: { message: 'Go?' } } } })
})
afterAll(() => cluster?.stop())

const visit = (route) => open(`${url}/#/${route}`)
const start = async (name) => (await request(`${url}/v1/workflows/${name}/runs?wait=true`, 'POST', {})).id

/** Opens a page on which one API route has a fixed answer. */
async function visitWith(route, pattern, json) {
  const page = await visit('nodes')
  await page.route(pattern, (intercepted) => intercepted.fulfill({ json }))
  await page.goto(`${url}/#/${route}`)
  return page
}

describe('repeated input', () => {
  it('calls a tool once on a double click, although the answer arrives between the clicks', async () => {
    const page = await visit('tools/sql__query')
    const sent = []
    page.on('request', (each) => each.method() === 'POST' && sent.push(each.postDataJSON().arguments.sql))
    await page.getByLabel('sql', { exact: true }).fill('SELECT 1111')
    await button(page, 'Call tool').click()
    await expectText(card(page, 'Result'), '1111')
    await page.mouse.down({ clickCount: 2 })
    await page.mouse.up({ clickCount: 2 })
    await page.getByLabel('sql', { exact: true }).fill('SELECT 2222')
    await button(page, 'Call tool').click()
    await expectText(card(page, 'Result'), '2222')
    expect(sent).toEqual(['SELECT 1111', 'SELECT 2222'])
  })

  it('does not confirm a dialog with the held Enter key that opened it', async () => {
    const page = await visit(`runs/${await start('gate')}`)
    const sent = page.waitForRequest('**/approve')
    await button(page, 'Approve').focus()
    await page.keyboard.down('Enter')
    await page.getByRole('dialog').waitFor()
    await page.keyboard.down('Enter')
    await page.keyboard.up('Enter')
    await page.keyboard.type('checked\n')
    expect((await sent).postDataJSON().comment).toBe('checked')
  })
})

describe('refreshes', () => {
  it('keeps the focus on the same run when a newer one is listed', async () => {
    const id = await start('gate')
    const page = await visit('runs')
    await link(page.getByRole('row', { name: id }), 'gate').focus()
    await expectText(page.locator('tbody'), await start('gate'))
    expect(await page.locator(':focus').getAttribute('href')).toBe(`#/runs/${id}`)
  })

  it('keeps typed arguments while the tool is out of the catalog', async () => {
    const page = await visit('tools/files__write')
    await page.getByLabel('content', { exact: true }).fill('a long draft')
    for (const disabled of [true, false])
      await Promise.all([
        page.waitForResponse((each) => each.url().endsWith('/files__write') && each.ok() !== disabled, {
          timeout: 90_000,
        }),
        request(`${url}/v1/servers/files`, 'PATCH', { disabled }),
      ])
    expect(await page.getByLabel('content', { exact: true }).inputValue()).toBe('a long draft')
  })

  it.each([
    ['servers', '/v1/servers', 'sql ready'],
    ['overview', '/v1/servers', /Servers up \d/],
    ['servers/sql', '/v1/routing/servers/sql', 'Balancing'],
  ])('marks %s as outdated when only %s fails', async (route, failing, loaded) => {
    const page = await visit(route)
    await expectText(page.locator('main'), loaded)
    await page.route(
      ({ pathname }) => pathname === failing,
      (each) => each.fulfill({ status: 504 }),
    )
    await expectText(page.locator('main'), /Showing \w+ from .*HTTP 504/)
  })
})

describe('late answers', () => {
  async function leaveDuring(page, submit, answer) {
    const held = []
    await page.route('**/v1/**', (each) => (each.request().method() === 'POST' ? held.push(each) : each.fallback()))
    await submit.click()
    await expect.poll(() => held.length).toBe(1)
    await page.goto(`${url}/#/overview`)
    await stat(page, 'Leader').waitFor()
    await held[0].fulfill(answer)
  }

  it.each([
    ['Run started', { json: { id: 'late' } }],
    ['may have been applied', { status: 504 }],
  ])('reports "%s" on the page that the user went to', async (text, answer) => {
    const page = await visit('workflows/gate')
    await leaveDuring(page, button(page, 'Start run'), answer)
    await expectText(page.locator('.toast'), text)
    expect(await page.evaluate('location.hash')).toBe('#/overview')
  })

  it('does not open an added server after the user has left', async () => {
    const page = await visit('servers')
    await button(page, 'Add server').click()
    await page.getByLabel('Name').fill('late')
    await page.getByLabel('URL').fill(`${url}/mcp`)
    await leaveDuring(page, button(page.getByRole('dialog'), 'Add server'), { json: { name: 'late', hostNotes: [] } })
    await expectText(page.locator('.toast'), 'Server added')
    expect(await page.evaluate('location.hash')).toBe('#/overview')
  })
})

it('says that resolving a failed compensation undoes nothing', async () => {
  const query = (text) => ({ tool: 'sql__query', arguments: { sql: text } })
  const steps = {
    book: { ...query('SELECT 1'), compensate: query('wrong') },
    pay: { ...query('wrong'), dependsOn: ['book'] },
  }
  await request(`${url}/v1/workflows/trip`, 'PUT', { steps })
  const page = await visit(`runs/${await start('trip')}`)
  await button(page, 'Resolve').click()
  const dialog = page.getByRole('dialog')
  await expectText(dialog, 'Nothing is left to undo')
  await dialog.getByLabel('Outcome').selectOption('succeeded')
  await button(dialog, 'Resolve').click()
  await expectText(page.getByLabel('Run status'), 'compensated')
})

describe('figures', () => {
  const history = (series) => ({ times: [0, 2000], stepMs: 2000, unreachable: [], series })

  it('compares use with the capacity that the cluster had at the time', async () => {
    const page = await visitWith(
      'capacity',
      '**/v1/history?*',
      history([
        { metric: 'resource_capacity', resource: 'gpu', values: [2, 8] },
        { metric: 'resource_used', resource: 'gpu', values: [2, 4] },
      ]),
    )
    await expectText(card(page, 'Cluster gpu'), 'Peak: 100% of capacity')
  })

  it('gives a server the same colour in every chart', async () => {
    const page = await visitWith(
      'history?by=server',
      '**/v1/history?*',
      history([
        { metric: 'throughput', server: 'sql', values: [1, 1] },
        { metric: 'cpu', server: 'files', values: [1, 1] },
        { metric: 'cpu', server: 'sql', values: [1, 1] },
      ]),
    )
    const colorOf = (chart, hasText) =>
      card(page, chart).locator('.u-series', { hasText }).locator('.u-marker').getAttribute('style')
    expect(await colorOf('CPU', 'sql')).toBe(await colorOf('Throughput', 'sql'))
    expect(await colorOf('CPU', 'sql')).not.toBe(await colorOf('CPU', 'files'))
  })
})

it('does not squeeze a message to one word per line on a phone', async () => {
  const message = 'server sql has no healthy replica (on n1: command "nodee" not found in PATH)'
  const alert = { rule: 'server_down', subject: 'sql', state: 'firing', severity: 'critical', since: 0, message }
  const page = await visitWith('alerts', '**/v1/alerts?*', { alerts: [alert] })
  await page.setViewportSize({ width: 390, height: 800 })
  const { width, height } = await page.getByRole('cell', { name: message }).boundingBox()
  expect(width).toBeGreaterThan(height)
})

describe('the run page', () => {
  it('shows the progress of a tool, and sends a signal once its data is valid', async () => {
    const steps = { paid: { signal: { schema: { required: ['amount'] } } } }
    await request(`${url}/v1/workflows/payment`, 'PUT', { steps })
    const { id } = await request(`${url}/v1/workflows/payment/runs`, 'POST', {})
    const page = await visit(`runs/${id}`)
    await button(page, 'Send signal').click()
    const dialog = page.getByRole('dialog')
    await button(dialog, 'Send signal').click()
    await expectText(dialog, 'still waits')
    await dialog.locator('textarea').fill('{"amount": 12}')
    await button(dialog, 'Send signal').click()
    await expectText(page.getByLabel('Run status'), 'succeeded')

    const run = await request(`${url}/v1/runs/${id}`, 'GET')
    expect(run.steps.paid.output).toEqual({ amount: 12 })
    const paid = {
      ...run.steps.paid,
      status: 'running',
      progress: { progress: 1, total: 4, message: '<b>epoch 1</b>' },
    }
    const working = await visitWith(`runs/${id}`, `**/v1/runs/${id}?*`, { ...run, steps: { paid } })
    await expectText(card(working, 'Progress'), '<b>epoch 1</b>')
  })
})
