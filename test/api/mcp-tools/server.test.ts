import { expect, it } from 'vitest'
import { AuditRecorder } from '../../../src/features/security/audit/recorder.ts'
import { BuiltinServer } from '../../../src/api/mcp-tools/server.ts'
import { OperationRegistry } from '../../../src/operations/registry.ts'
import { handleTools } from '../../../src/features/clients/tools/handlers.ts'
import { ToolCalls } from '../../../src/features/clients/tools/tool-calls.ts'
import { handleWorkflows } from '../../../src/features/workflows/handlers.ts'
import { OperatingError } from '../../../src/model/operating-error.ts'
import { realClock } from '../../../src/std/clock.ts'
import { silentLog } from '../../../src/std/log/log.ts'
import { serverAdd } from '../../../src/features/servers/management/operations.ts'
import { toolCall } from '../../../src/features/clients/tools/operations.ts'

const catalog = () => ({ all: { tools: { find: () => ({ server: 's', own: 'write' }) } } })
const callOf = (name, input) => ({
  id: 'c',
  server: 'quorate',
  method: 'tools/call',
  params: JSON.stringify({ name, arguments: input }),
  timeoutMs: null,
  origin: null,
})

function use(operations, name, input) {
  const server = new BuiltinServer('all', {
    operations,
    catalog,
    capabilitiesOf: () => ({}),
    clock: realClock,
    log: silentLog,
  })
  return server.call(callOf(name, input), { onEvent() {} }, new AbortController().signal)
}

// An idempotency key keeps a result or a JSON-RPC error. A refusal releases it, so that the call can run again.
it.each([undefined, '{"code":-32000,"message":"slow down"}'])(
  'call_tool passes on a refusal with the body %s',
  async (said) => {
    const error = new OperatingError('server-failed', 'refused with HTTP status 429', { retry: 'elsewhere', said })
    const calls = { call: () => Promise.resolve({ kind: 'rejected', error }) }
    const operations = new OperationRegistry()
    handleTools(operations, {
      catalog,
      toolCalls: new ToolCalls({ calls, catalog, nextCallId: () => 'd' }),
    })
    expect(await use(operations, 'call_tool', { name: 's__write' })).toEqual({ kind: 'rejected', error })
  },
)

it('run_workflow does not report a run that has started as refused', async () => {
  const runs = {
    start: () => Promise.resolve('r1'),
    expired: () => undefined,
    settled: () => Promise.resolve(),
    show: () => Promise.reject(new OperatingError('no-quorum', 'cannot fetch the stored value', { retry: 'after' })),
  }
  const operations = new OperationRegistry()
  handleWorkflows(
    operations,
    {},
    () => Promise.resolve({ runs }),
    () => Promise.resolve(runs),
  )
  expect(await use(operations, 'run_workflow', { name: 'w', wait: true })).toMatchObject({
    kind: 'unknown',
    error: { code: 'outcome-unknown', details: { run: 'r1' } },
  })
})

it('keeps server definitions out of the audit log', () => {
  const events = []
  const recorder = new AuditRecorder({
    withoutDeclared: (_, given) => given,
    auditLog: { record: (event) => events.push(event) },
    operations: { list: () => [serverAdd, toolCall] },
    config: () => ({ arguments: true }),
    isEnabled: () => true,
    clock: realClock,
  })
  const definition = { name: 'db', command: 'db', env: { DB: 'confidential' } }
  const inputs = {
    register_server: definition,
    call_tool: { name: 'quorate__register_server', arguments: definition },
    search_tools: { query: 'sales' },
  }
  for (const [tool, input] of Object.entries(inputs))
    recorder.callEnded({ call: callOf(tool, input), tool, outcome: { kind: 'result', result: '{}' }, durationMs: 1 })
  expect(events.map((event) => event.arguments)).toEqual([undefined, undefined, '{"query":"sales"}'])
})
