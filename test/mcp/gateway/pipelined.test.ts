import { connect } from 'node:net'
import { expect, it } from 'vitest'
import { toJsonText } from '../../../src/std/json/json-text.ts'
import { waitFor } from '../../wait.ts'
import { openSession, startGateway, toolCall } from './gateway-under-test.ts'

it('cleans up pipelined streams whose client disconnects before their turn', async () => {
  const { gateway, origin, url, timers } = await startGateway()
  const { id } = await openSession(url)
  const idle = timers.size
  const { host, hostname, port } = new URL(origin)
  const get = (path: string): string =>
    `GET ${path} HTTP/1.1\r\nHost: ${host}\r\nAccept: text/event-stream\r\nMcp-Session-Id: ${id}\r\n\r\n`
  const client = connect(Number(port), hostname)
  client.write(get('/sse') + get('/sse') + get('/mcp'))
  await waitFor('three streams', () => gateway.counters().streams === 3)
  client.destroy()
  await waitFor('no stream', () => gateway.counters().streams === 0)
  expect(timers.size).toBe(idle)
})

it('does not pause a call for a pipelined response that the client cannot read yet', async () => {
  const { calls, gateway, origin, url } = await startGateway({ limits: { streamHoldBytes: 1000, streamStalledMs: 50 } })
  const { id } = await openSession(url)
  const { host, hostname, port } = new URL(origin)
  const headers = `Host: ${host}\r\nAccept: application/json, text/event-stream\r\nMcp-Session-Id: ${id}\r\n`
  const body = toolCall({ id: '1', tool: 'files__read' })
  const client = connect(Number(port), hostname)
  client.write(`GET /mcp HTTP/1.1\r\n${headers}\r\n`)
  client.write(
    `POST /mcp HTTP/1.1\r\n${headers}Content-Type: application/json\r\nContent-Length: ${body.length}\r\n\r\n`,
  )
  client.write(body)
  const call = await waitFor('the call', () => calls[0])
  call.notify({ method: 'notifications/message', params: toJsonText({ data: 'x'.repeat(2000) }) })
  await waitFor('the call to go on', () => !call.flow.isHeld && gateway.counters().clientsTooSlow === 1, 3000)
  client.destroy()
})
