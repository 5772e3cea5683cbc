import { expect, it } from 'vitest'
import { reportServers } from '../../src/cli/commands/dev/servers.ts'
import { configSchema } from '../../src/config/schema.ts'

it('reports a server that no node can take, and waits for one whose node is still joining', async () => {
  const entry = { command: 'node', placement: { replicas: 1 } }
  const pending = { count: 1, reason: 'n1: not enough gpu', blocked: true }
  const blocked = { status: 'pending', replicas: [], desiredReplicas: 1, pending }
  const ready = { status: 'ready', isServing: true, replicas: [{ status: 'ready' }], desiredReplicas: 1, pending: null }
  let polls = 0
  let output = ''
  await reportServers({
    terminal: { env: {}, stderr: { write: (text) => (output += text) } },
    config: configSchema.parse({ mcpServers: { large: entry, late: entry } }),
    processes: [{ node: { id: 'n1' } }],
    client: {
      call: async () => ({
        servers: [
          { name: 'large', ...blocked },
          { name: 'late', ...(++polls === 1 ? blocked : ready) },
        ],
      }),
    },
    signal: new AbortController().signal,
  })
  expect(output).toMatch(
    /^[^\n]*"large" cannot place 1 of its replicas: n1: not enough gpu\n.*1 of 2 servers are ready\n$/,
  )
})

it.each(['unreachable', 'unreported', 'moved'])(
  'takes no replica for failed that an earlier run has left %s',
  async (cause) => {
    const left = { node: 'n3', status: 'failed', cause, reason: 'from the earlier run' }
    const views = [
      { status: 'failed', replicas: [left] },
      { status: 'ready', isServing: true, replicas: [left, { node: 'n1', status: 'ready', cause: null }] },
    ]
    let output = ''
    await reportServers({
      terminal: { env: {}, stderr: { write: (text) => (output += text) } },
      config: configSchema.parse({ mcpServers: { sql: { command: 'node', placement: { replicas: 1 } } } }),
      processes: [{ node: { id: 'n1' } }],
      client: { call: async () => ({ servers: [{ name: 'sql', pending: null, ...views.shift() }], lines: [] }) },
      signal: new AbortController().signal,
    })
    expect(output).toBe('1 of 1 servers are ready\n')
  },
)

it('says that its count omits the servers that an earlier run has added', async () => {
  const servers = [
    { name: 'sql', status: 'ready', isServing: true, replicas: [{ status: 'ready' }] },
    { name: 'added', status: 'failed', replicas: [{ status: 'failed', cause: 'failed' }] },
  ]
  let output = ''
  await reportServers({
    terminal: { env: {}, stderr: { write: (text) => (output += text) } },
    config: configSchema.parse({ mcpServers: { sql: { command: 'node' } } }),
    processes: [{ node: { id: 'n1' } }],
    client: { call: async () => ({ servers }) },
    signal: new AbortController().signal,
  })
  expect(output).toBe('1 of 1 servers are ready, not counting 1 that you added; see "quorate server list"\n')
})
