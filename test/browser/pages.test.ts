import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import { createServer, request as forward } from 'node:http'
import path from 'node:path'
import { gzipSync } from 'node:zlib'
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest'
import { startLocalCluster } from '../../scripts/lib/local-cluster.ts'
import { routes } from '../../src/dashboard/client/routes.ts'
import { act, button, card, expectAccessible, expectText, link, open, signIn, stat } from './browser.ts'
import { files, keyOf, report, request, sandbox, serversReady, sql } from './cluster.ts'

const markup = '<img src="x" onerror="document.title=1"><b>bold</b>'
let cluster, url

beforeAll(async () => {
  cluster = await startLocalCluster({
    nodes: 1,
    servers: { files, sql: { ...sql, placement: { replicas: 1, resources: { cpu: 1, memory: '512MiB' } } } },
    config: {
      node: { capacity: { cpu: 4, memory: '2GiB', gpu: 2 } },
      registry: { allowCommands: true },
      auth: {
        roles: { limited: { operations: ['read'], rateLimit: { requests: 1, perMs: 3_600_000 } } },
        apiKeys: ['admin', 'viewer', 'client', 'limited'].map((role) => ({
          name: role,
          key: keyOf(role),
          roles: [role],
        })),
      },
    },
  })
  url = cluster.nodes[0].url
  await serversReady(url, 2)
  await request(`${url}/v1/workflows/report`, 'PUT', report)
})
afterAll(() => cluster?.stop())

const visit = (route, role = 'admin') => open(`${url}/#/${route}`, keyOf(role))
const startReport = async (file) =>
  (await request(`${url}/v1/workflows/report/runs?wait=true`, 'POST', { inputs: { file } })).id

describe('access', () => {
  it('uses only operations and routes of the public API', async () => {
    const { paths } = await request(`${url}/v1/openapi.json`)
    expect(Object.values(routes).filter(([method, path]) => !paths[path]?.[method.toLowerCase()])).toEqual([])
    const known = (await request(`${url}/v1/whoami`)).operations
    expect(Object.keys(routes).filter((name) => !known.includes(name))).toEqual([])
  })

  it('refuses a wrong key, keeps the deep link, survives a reload and forgets the key on sign-out', async () => {
    const page = await open(`${url}/#/servers/sql`, 'wrong')
    await expectText(page.getByRole('alert'), 'not accepted')
    await expectAccessible(page, 'sign-in')
    await signIn(page, ` Bearer ${keyOf('admin')} `)
    await expectText(card(page, 'Replicas'), 'n1')
    await page.reload()
    await button(page, 'Sign out').click()
    await expectText(page.locator('h1'), 'Sign in')
    expect(await page.evaluate('sessionStorage.length + localStorage.length + document.cookie.length')).toBe(0)
  })

  it('signs out when the key is revoked', async () => {
    const { key } = await request(`${url}/v1/keys`, 'POST', { name: 'brief', roles: ['viewer'] })
    const page = await open(url, key)
    await expectText(stat(page, 'Leader'), 'n1')
    await request(`${url}/v1/keys/brief`, 'DELETE')
    await expectText(page.locator('h1'), 'Sign in')
  })

  it('offers each role only what it may do', async () => {
    const viewer = await visit(`runs/${await startReport('viewed')}`, 'viewer')
    await expectText(viewer.locator('main'), 'needs approval')
    expect(await viewer.getByRole('button', { name: /Approve|Reject|Cancel|Pause/ }).count()).toBe(0)
    await viewer.goto(`${url}/#/audit`)
    await expectText(viewer.locator('main'), 'Not permitted')
    const client = await visit('', 'client')
    await expectText(client.locator('h1'), 'Set up a client')
    await link(client, 'Tools').click()
    await expectText(client.locator('main'), 'sql__query')
    expect(await client.locator('nav a').allTextContents()).toEqual(
      expect.arrayContaining(['Tools', 'Runs', 'Resources']),
    )
    expect(await client.locator('nav').textContent()).not.toMatch(/Overview|Nodes|Servers|Sessions|keys|tokens/)
  })

  it('tells a rate limit from a lost connection', async () => {
    await fetch(`${url}/v1/status`, { headers: { 'x-api-key': keyOf('limited') } })
    const page = await visit('overview', 'limited')
    await expectText(page.locator('main'), /rate limit/i)
    expect(await page.innerText('body')).not.toContain('Disconnected')
  })

  it('works behind a proxy under a path prefix, with or without a trailing slash', async () => {
    // It passes on the node's Keep-Alive header, so it must not close an idle connection sooner.
    const proxy = createServer({ keepAliveTimeout: 0 }, (req, res) => {
      if (!req.url.startsWith('/ops/mcp-cluster')) return void res.writeHead(404).end()
      const upstream = forward(
        url + req.url.slice('/ops/mcp-cluster'.length),
        { method: req.method, headers: req.headers },
        (answer) => answer.pipe(res.writeHead(answer.statusCode, answer.headers)),
      )
      req.pipe(upstream).on('error', () => res.destroy())
      res.on('close', () => upstream.destroy())
    })
    await new Promise((resolve) => proxy.listen(0, '127.0.0.1', resolve))
    onTestFinished(() => void proxy.close())
    const prefix = `http://127.0.0.1:${proxy.address().port}/ops/mcp-cluster`
    const page = await open(prefix, keyOf('viewer'))
    await expectText(stat(page, 'Leader'), 'n1')
    for (const suffix of ['/', '/index.html']) {
      await page.goto(prefix + suffix)
      await expectText(stat(page, 'Leader'), 'n1')
    }
  })
})

describe('tools', () => {
  it('finds and calls a tool with the keyboard alone, and shows its text as text', async () => {
    const page = await visit('tools')
    const tabTo = async (target) => {
      for (let presses = 0; presses < 20; presses += 1) {
        if (await target.evaluate((element) => element.matches(':focus'))) return
        await page.keyboard.press('Tab')
      }
      throw new Error(`the Tab key does not reach ${target}`)
    }
    await expectText(page.locator('tbody'), 'files__read')
    await page.keyboard.type('/sql query')
    await expectText(page.locator('tbody'), /^sql__query/)
    await tabTo(link(page, 'sql__query'))
    await page.keyboard.press('Enter')
    await tabTo(page.getByLabel('sql', { exact: true }))
    await page.keyboard.insertText(`SELECT '${markup}' AS text, id * 1111 FROM products ORDER BY id`)
    await tabTo(page.getByLabel('limit'))
    await page.keyboard.type('2\n')
    const result = card(page, 'Result')
    await expectText(result, /<b>bold<\/b>.*2222/)
    expect(await result.innerText()).not.toContain('3333')
    expect(await result.locator('img, b').count()).toBe(0)
    await expectAccessible(page, 'tool')
  })

  it("explains invalid JSON, keeps large integers and shows the tool's error", async () => {
    const page = await visit('tools/sql__query')
    await button(page, 'JSON').click()
    await page.getByLabel('JSON input').fill('{sql')
    await button(page, 'Form').click()
    await button(page, 'JSON').click()
    await page.getByLabel('JSON input').press('Control+Enter')
    await expectText(page.getByRole('alert'), 'not valid JSON')
    await page.getByLabel('JSON input').fill('{"sql": "SELECT ? FROM nothing_here", "params": [9007199254740993]}')
    const [sent] = await Promise.all([page.waitForRequest('**/call'), button(page, 'Call tool').click()])
    expect(sent.postData()).toContain('9007199254740993')
    await expectText(card(page, 'Result'), /error.*no such table/)
  })
})

describe('servers', () => {
  it('adds, restarts, disables, enables and removes a server, and shows its logs', async () => {
    const banner = path.join(sandbox, 'banner.cjs')
    writeFileSync(banner, `console.error('started', process.pid, '${markup}')`)
    const page = await visit('servers')
    const dialog = page.getByRole('dialog')
    await act(page, 'Add server', { Name: 'archive', URL: 'not a url' })
    await expectText(dialog.getByRole('alert'), 'url')
    await expectAccessible(page, 'add-server')
    await button(dialog, 'stdio').click()
    await dialog.getByLabel('Command', { exact: true }).fill(files.command)
    await dialog.getByLabel('Arguments').fill(['--require', banner, ...files.args].join('\n'))
    await button(dialog, 'Add server').click()
    await expectText(card(page, 'Replicas'), /n1 ready closed/)
    await expectText(card(page, 'Logs'), markup)
    await expectAccessible(page, 'server')
    const [, pid] = /started (\d+)/.exec(await card(page, 'Logs').innerText())
    await act(page, 'Restart')
    await expectText(card(page, 'Logs'), new RegExp(`started (?!${pid})`))
    await act(page, 'Disable')
    await expectText(card(page, 'Replicas'), 'No replicas')
    await act(page, 'Enable')
    await expectText(card(page, 'Replicas'), /n1 ready/)
    await act(page, 'Remove')
    await expectText(page.locator('main'), '2 servers')
  })
})

describe('runs', () => {
  it('starts a run, shows its steps and approves it', async () => {
    const page = await visit('workflows/report')
    await page.getByLabel('file', { exact: true }).fill('approved.txt')
    await expectAccessible(page, 'workflow')
    await button(page, 'Start run').click()
    await expectText(page.getByLabel('Run status'), 'waiting')
    await page.getByTitle('orders: succeeded').click()
    await expectText(card(page, 'Step orders'), /Input.*FROM orders.*Output.*4000/)
    await expectAccessible(page, 'run')
    expect(existsSync(path.join(sandbox, 'approved.txt'))).toBe(false)
    await act(page, 'Approve', { Comment: 'figures checked' })
    await expectText(page.getByLabel('Run status'), 'succeeded')
    expect(readFileSync(path.join(sandbox, 'approved.txt'), 'utf8')).toBe('4000 orders, 400 customers')
    await page.getByTitle('review: succeeded').click()
    await expectText(card(page, 'Step review'), 'figures checked')
    await button(page, 'Show').click()
    await expectText(card(page, 'Run inputs and outputs'), 'approved.txt')
  })

  it('folds and labels the items of a run, leads with those that need a person, and rolls the workflow back', async () => {
    const steps = {
      total: { value: '${{ index == 70 ? fail("no table") : index }}' },
      review: { when: 'steps.total.output == 90', approval: { message: 'Pay it?' } },
    }
    const each = {
      forEach: 'lists.range(120).map(n, {"file": "bill-" + string(n) + ".pdf"})',
      continueOnError: true,
      steps,
    }
    await request(`${url}/v1/workflows/bills`, 'PUT', { steps: { first: { value: 1 } } })
    await request(`${url}/v1/workflows/bills`, 'PUT', { steps: { each } })
    const { id } = await request(`${url}/v1/workflows/bills/runs?wait=true`, 'POST', {})
    const page = await visit(`runs/${id}`)
    await expectText(
      page.locator('.notice'),
      /1 step failed.*\(bill-70.pdf\): no table.*\(bill-90.pdf\) needs approval/,
    )
    const rows = card(page, 'Timeline').locator('tbody tr')
    expect(await rows.count()).toBe(5)
    await expectAccessible(page, 'run-items')
    await page.getByRole('button', { name: 'Items of each.total' }).click()
    await expectText(rows, /each\[70\].total bill-70.pdf failed.*each\[0\].total bill-0.pdf/)
    await page.getByLabel('Search steps').fill('bill-119')
    await expect.poll(() => rows.count()).toBe(3)
    await request(`${url}/v1/runs/${id}/cancel`, 'POST', {})

    await link(page, 'bills').click()
    await act(card(page, 'Versions'), 'Roll back')
    await expectText(card(page, 'Versions'), '3 (current) steps.first, steps.each')
  })

  it('rejects, retries, pauses, resumes and cancels a run', async () => {
    const page = await visit(`runs/${await startReport('rejected.txt')}`)
    await act(page, 'Reject', { Comment: 'wrong year' })
    await expectText(page.getByLabel('Run status'), 'compensated')
    await expectText(card(page, 'Step review'), /Error.*wrong year/)
    await expectText(card(page, 'Timeline'), 'draft:compensate succeeded')
    await expectAccessible(page, 'run-failed')
    for (const [verb, status] of Object.entries({
      Retry: 'waiting',
      Pause: 'paused',
      Resume: 'waiting',
      Cancel: 'cancelled',
    })) {
      await act(page, `${verb} run`)
      await expectText(page.getByLabel('Run status'), status)
    }
    expect(existsSync(path.join(sandbox, 'rejected.txt.draft'))).toBe(false)
  })

  it('resolves a step whose outcome is unknown', async () => {
    const slow = {
      tool: 'sql__sales_report',
      arguments: { delay_ms_per_step: 10_000 },
      timeoutMs: 1000,
      idempotent: false,
    }
    await request(`${url}/v1/workflows/slow`, 'PUT', { steps: { slow } })
    const { id } = await request(`${url}/v1/workflows/slow/runs`, 'POST', {})
    const page = await visit(`runs/${id}`)
    await button(page, 'Resolve').click()
    const dialog = page.getByRole('dialog')
    await dialog.getByLabel('Outcome').selectOption('succeeded')
    await dialog.getByLabel('Output').fill('{"total": 42}')
    await button(dialog, 'Resolve').click()
    await expectText(card(page, 'Step slow'), /succeeded.*"total": 42/)
  })
})

describe('every page', () => {
  it.each([
    ['overview', /Servers up 2 \/ 2/],
    ['nodes', 'n1 alive leader'],
    ['nodes/n1', /Resident.*MiB.*sql/],
    ['servers', /sql ready 1 \/ 1/],
    ['tools', 'sql__query'],
    ['workflows', 'Counts orders'],
    ['runs?status=queued', 'No run matches'],
    ['runs', 'Recent runs'],
    ['alerts', 'Recent alerts'],
    ['history?by=server', /Memory.*sql.*MiB/],
    ['usage?by=tool', /Calls per day.*By tool/],
    ['usage?by=unused', 'Unused since'],
    ['capacity', /sql would have 0 replicas.*512 MiB \/ 2 GiB/],
    ['audit?kind=change', 'workflow.apply'],
    ['runs/none', 'Not found'],
    ['nowhere/%', 'Page not found'],
  ])('%s opens from a link, is accessible and fits a phone', async (route, text) => {
    const page = await visit(route)
    await expectText(page.locator('main'), text)
    await expectAccessible(page, route.replaceAll(/\W/g, '_'))
    expect(await page.getByRole('alert').allInnerTexts()).toEqual([])
  })

  it('folds the navigation into a menu on a phone', async () => {
    const page = await visit('overview')
    await page.setViewportSize({ width: 390, height: 800 })
    await button(page, 'Menu').waitFor()
    expect((await page.locator('main').boundingBox()).y).toBeLessThan(60)
    await button(page, 'Menu').click()
    await page.locator('nav').getByText('Access').click()
    await link(page, 'API keys').click()
    await expectText(page.locator('h1'), 'API keys')
    expect(await page.locator('nav').isVisible()).toBe(false)
  })

  it('labels the time axis of a narrow chart several times', async () => {
    const page = await visit('overview')
    await card(page, 'Throughput').getByRole('img').waitFor()
    await page.evaluate(`{
      const { fillText } = CanvasRenderingContext2D.prototype
      window.labels = new Set()
      CanvasRenderingContext2D.prototype.fillText = function (text, ...rest) {
        if (text.includes(':') && this.canvas.clientWidth < 390) labels.add(text)
        fillText.call(this, text, ...rest)
      }
    }`)
    await page.setViewportSize({ width: 390, height: 800 })
    await expect.poll(() => page.evaluate('labels.size')).toBeGreaterThan(0)
    expect(await page.evaluate('labels.size')).toBeGreaterThan(1)
  })

  // The page is one file, and shows nothing until all of it has arrived. A person on call may have only a phone.
  it('is small enough to arrive in two seconds at 1 Mbit/s', async () => {
    expect(gzipSync(await (await fetch(url)).text()).length).toBeLessThanOrEqual(250_000)
  })

  it('filters, opens and verifies audit records', async () => {
    const page = await visit('audit?action=apply&target=report')
    await page.locator('tbody button').click()
    await expectText(page.getByRole('dialog'), /workflow.apply.*"hash"/)
    await page.keyboard.press('Escape')
    await button(page, 'Verify logs').click()
    await expectText(page.locator('main'), 'n1: ok')
  })

  it("shows a user's usage with a chart, and saves it as CSV", async () => {
    await fetch(`${url}/v1/tools/sql__query/call`, {
      method: 'POST',
      headers: { authorization: `Bearer ${keyOf('client')}`, 'content-type': 'application/json' },
      body: '{}',
    })
    const page = await visit('usage', 'client')
    await card(page, 'Calls per day').getByRole('img').waitFor()
    expect(await card(page, 'By principal').getByRole('link').allInnerTexts()).toEqual(['key:client'])
    await card(page, 'By principal').getByRole('link').click()
    await expectText(card(page, 'By tool'), 'sql__query')
    const [download] = await Promise.all([page.waitForEvent('download'), button(page, 'Download CSV').click()])
    expect(String(await (await download.createReadStream()).toArray())).toMatch(
      /^\uFEFFtool,calls,.*\nsql__query,\d+,/s,
    )
  })

  it('shows a chart as a table, and remembers the range and the theme', async () => {
    const page = await visit('history')
    await card(page, 'Memory').getByRole('img').hover()
    await expectText(card(page, 'Memory'), /\d\d:\d\d:\d\d/)
    await button(page, '30d').click()
    await button(page, 'Dark theme').click()
    await page.reload()
    await button(card(page, 'Memory'), 'Table').click()
    await expectText(card(page, 'Memory').getByRole('cell'), /\d MiB/)
    expect(await button(page, '30d').getAttribute('aria-pressed')).toBe('true')
    expect(await page.getAttribute('html', 'data-theme')).toBe('dark')
  })
})
