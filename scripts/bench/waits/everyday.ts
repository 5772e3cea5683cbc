/** Everyday actions through the CLI, the HTTP API, MCP, the bridge and the dashboard, on small and large inputs. */
import { writeFileSync } from 'node:fs'
import path from 'node:path'
import { pathToFileURL } from 'node:url'
import pLimit from 'p-limit'
import { forkServer } from '../../lib/child-script.ts'
import { launchChromium } from '../../lib/chromium.ts'
import { freePorts } from '../../lib/free-ports.ts'
import { callTool, createAgent, listTools, openSession } from '../../lib/raw-mcp.ts'
import { waitFor } from '../../../test/wait.ts'
import { keyOf, run, succeeded, type Bed, type Wait } from './bed.ts'

const inputs = { small: { text: 'x' }, '5 MB': { shape: 'rows', bytes: 5_000_000 } }
const manyTools = 1000
const turns = 3

function command(name: string, argsOf: (bed: Bed) => Promise<string[]>): Wait {
  return {
    name: `CLI: ${name}`,
    beside: 'an empty Node.js',
    turns,
    async prepare(bed) {
      await bed.small()
      const args = await argsOf(bed)
      return { directly: () => run(process.execPath, ['-e', '']), through: () => bed.quorate(...args) }
    },
  }
}

/** Adds the server `many`, and returns its own URL. */
const many = (bed: Bed): Promise<string> =>
  bed.once('many', async () => {
    const [port = 0] = await freePorts(1)
    const child = await forkServer('raw-server', 'http', String(port))
    bed.defer(() => child.kill())
    const url = `http://127.0.0.1:${port}/mcp?tools=${manyTools}`
    await bed.quorate('server', 'add', 'many', url)
    return url
  })

/** A file with a chain of calls. */
function workflow(bed: Bed, length: number): string {
  const steps = Array.from({ length }, (_, at) => [
    `s${at}`,
    { tool: 'small__echo', arguments: { text: 'x' }, ...(at > 0 && { dependsOn: [`s${at - 1}`] }) },
  ])
  const file = path.join(bed.folder(), 'workflow.json')
  writeFileSync(file, JSON.stringify({ name: `chain${length}`, steps: Object.fromEntries(steps) }))
  return file
}

const manyKeys = (bed: Bed): Promise<unknown> =>
  bed.once('keys', () =>
    pLimit(32).map(
      Array.from({ length: 2000 }, (_, at) => at),
      (at) => bed.send('admin', `PUT /kv/key${at}`, { value: 'v'.repeat(2000) }),
    ),
  )

const agentOf = (bed: Bed): Promise<ReturnType<typeof createAgent>> =>
  bed.once('agent', async () => {
    const agent = createAgent(4)
    bed.defer(() => agent.destroy())
    const authorization = `Bearer ${keyOf('admin')}`
    return agent.compose(
      (dispatch) => (request, handler) =>
        dispatch({ ...request, headers: { ...(request.headers as Record<string, string>), authorization } }, handler),
    )
  })

const bridgeOf = (bed: Bed) => ({ command: process.execPath, args: [bed.cli, 'stdio'], env: bed.env })

const calls = Object.entries(inputs).flatMap(([size, input]): Wait[] => {
  const call = (through: string, open: (bed: Bed) => Promise<() => Promise<unknown>>): Wait => ({
    name: `${through}: a call, ${size}`,
    beside: 'the call over stdio',
    turns: size === 'small' ? 50 : turns,
    async prepare(bed) {
      const project = await bed.small()
      const direct = await bed.once('direct', () => bed.open(project.command))
      return {
        directly: () => direct.call('echo', input).then(succeeded),
        through: await bed.once(`${through} ${size}`, () => open(bed)),
      }
    },
  })
  return [
    call('HTTP', async (bed) => () => bed.call('admin', 'small', input)),
    call('MCP', async (bed) => {
      const session = await openSession(`${bed.url}/mcp`, await agentOf(bed))
      return () => callTool(session, { id: 1, name: 'small__echo', arguments: input }).then(succeeded)
    }),
    call('bridge', async (bed) => {
      const bridge = await bed.open(bridgeOf(bed))
      return () => bridge.call('small__echo', input).then(succeeded)
    }),
    command(`tool call, ${size}`, async () => ['tool', 'call', 'small__echo', '--args', JSON.stringify(input)]),
  ]
})

/** Until the page shows `text`. The browser has no cache, and is signed in. */
function page(route: string, text: string, setUp: (bed: Bed) => Promise<unknown>): Wait {
  return {
    name: `dashboard: ${route || 'overview'}`,
    beside: 'a page with one word',
    turns: 3,
    async prepare(bed) {
      await setUp(bed)
      const browser = await bed.once('browser', async () => {
        const launched = await launchChromium()
        bed.defer(() => launched.close())
        return launched
      })
      const file = path.join(bed.folder(), 'word.html')
      writeFileSync(file, text)
      const tab = await browser.newPage()
      const shown = (): Promise<unknown> => waitFor(text, () => tab.getByText(text).first().isVisible(), 30_000, 10)
      return {
        directly: () => tab.goto(pathToFileURL(file).href).then(shown),
        async through() {
          await tab.goto(`${bed.url}/#/${route}`)
          await tab.getByLabel('API key or token').fill(keyOf('admin'))
          await tab.keyboard.press('Enter')
          await shown()
          await tab.close()
        },
      }
    },
  }
}

export const everydayWaits: readonly Wait[] = [
  command('status', async () => ['status']),
  command('server list', async () => ['server', 'list']),
  command('kv put', async () => ['kv', 'put', 'a', '1']),
  command('tool list, 1 tool', async () => ['tool', 'list']),
  ...calls,
  {
    name: 'bridge: start and a call',
    beside: 'its start and a call',
    turns,
    async prepare(bed) {
      const project = await bed.small()
      return {
        directly: () => bed.startAndCall(project.command),
        through: () => bed.startAndCall(bridgeOf(bed), 'small__echo'),
      }
    },
  },
  command('workflow run, 1 step', async (bed) => ['workflow', 'run', workflow(bed, 1)]),
  command('workflow run, 100 steps', async (bed) => ['workflow', 'run', workflow(bed, 100)]),
  command('snapshot save, small', async (bed) => ['snapshot', 'save', path.join(bed.folder(), 'backup')]),
  command('snapshot save, 2,000 keys', async (bed) => {
    await manyKeys(bed)
    return ['snapshot', 'save', path.join(bed.folder(), 'backup')]
  }),
  page('', 'n3', (bed) => bed.small()),
  command('tool list, 1,000 tools', (bed) => many(bed).then(() => ['tool', 'list'])),
  {
    name: 'MCP: connect and list 1,000 tools',
    beside: 'the same at the server',
    turns,
    async prepare(bed) {
      const [url, agent] = [await many(bed), await agentOf(bed)]
      return {
        directly: () => openSession(url, agent).then(listTools),
        through: () => openSession(`${bed.url}/mcp`, agent).then(listTools),
      }
    },
  },
  page('tools', 'many__echo1', many),
]
