import { createServer } from 'node:http'
import { json } from 'node:stream/consumers'
import { afterAll, beforeAll, expect, it } from 'vitest'
import { startLocalCluster } from '../../scripts/lib/local-cluster.ts'
import { act, card, expectAccessible, expectText, link, open, stat } from './browser.ts'
import { request, serversReady } from './cluster.ts'

const range = (length) => [...Array(length).keys()]
const tools = range(50).map((n) => ({
  name: `add_${n}`,
  description: `Adds ${n} to a <b>number</b>.`,
  inputSchema: { type: 'object', properties: { x: { type: 'number' } } },
}))
const results = {
  initialize: () => ({
    protocolVersion: '2025-06-18',
    capabilities: { tools: {} },
    serverInfo: { name: 'adder', version: '1' },
  }),
  ping: () => ({}),
  'tools/list': () => ({ tools }),
  'tools/call': ({ name, arguments: { x } }) => ({
    content: [{ type: 'text', text: String(x + Number(name.slice(4))) }],
  }),
}
const adder = createServer((req, res) => {
  if (req.method !== 'POST') return void res.writeHead(405).end()
  void json(req).then(({ id, method, params }) => {
    if (id === undefined) return res.writeHead(202).end()
    const answer =
      method in results ? { result: results[method](params) } : { error: { code: -32601, message: 'Method not found' } }
    return res.setHeader('content-type', 'application/json').end(JSON.stringify({ jsonrpc: '2.0', id, ...answer }))
  })
})
let cluster, url

beforeAll(async () => {
  await new Promise((resolve) => adder.listen(0, '127.0.0.1', resolve))
  const servers = Object.fromEntries(
    range(150).map((n) => [`adder${n}`, { url: `http://127.0.0.1:${adder.address().port}/${n}` }]),
  )
  cluster = await startLocalCluster({ nodes: 1, servers })
  url = cluster.nodes[0].url
  await serversReady(url, 150)
})
afterAll(async () => {
  await cluster?.stop()
  adder.close()
})

it('pages and searches 150 servers and 7,500 tools', async () => {
  const page = await open(url)
  await expectText(stat(page, 'Servers up'), '150 / 150 7,500 tools')
  await link(page, '+142 more').click()
  await link(page, 'Next').click()
  await expectText(page.locator('footer'), '51–100 of 150')
  await page.getByRole('searchbox').fill('adder149')
  await expectText(page.locator('tbody'), /^adder149/)
  await link(page, 'Tools').click()
  await expectText(page.locator('footer'), '1–50 of 7,500')
  expect(await page.locator('tbody tr').count()).toBe(50)
  await page.getByRole('searchbox').fill('adder149__add_49')
  await expectText(page.locator('tbody'), /^adder149__add_49 Adds 49 to a <b>number<\/b>/)
})

it('follows a run of 1,000 steps', async () => {
  const steps = { gate: { approval: { message: 'Start?' } } }
  for (const n of range(999))
    steps[`s${n}`] = {
      tool: `adder${n % 150}__add_1`,
      dependsOn: ['gate'],
      arguments: { x: n < 50 ? 0 : `\${{ steps.s${n - 50}.output }}` },
    }
  await request(`${url}/v1/workflows/large`, 'PUT', { steps })
  const { id } = await request(`${url}/v1/workflows/large/runs?wait=true`, 'POST', {})
  const page = await open(`${url}/#/runs/${id}`)
  const counts = page.locator('[aria-label=Graph] header')
  await expectText(counts, '999 pending')
  await act(page, 'Approve')
  await expectText(counts, '1,000 succeeded')
  await page.getByTitle('s997: succeeded').press('ArrowRight')
  await page.keyboard.press('Enter')
  await expectText(card(page, 'Step s998'), /s948.*Output 20/)
  await page.getByRole('searchbox').fill('s99')
  await expect.poll(() => page.locator('tbody tr').count()).toBe(10)
  await expectAccessible(page, 'large-run')
  await page.goto(`${url}/#/history?by=server&range=5m`)
  await expectText(card(page, 'Throughput'), 'The 8 highest of 150 servers')
})
