import { connect } from 'node:net'
import { expect, it } from 'vitest'
import { waitFor } from '../../wait.ts'
import { openSession, startGateway, toolCall } from './gateway-under-test.ts'

async function rawClient() {
  const under = await startGateway()
  const { id } = await openSession(under.url)
  const { host, hostname, port } = new URL(under.origin)
  const head = `POST /mcp HTTP/1.1\r\nHost: ${host}\r\nMcp-Session-Id: ${id}\r\nContent-Type: application/json\r\n`
  const post = (body: string) => `${head}Content-Length: ${body.length}\r\n\r\n${body}`
  return { ...under, post, socket: connect(Number(port), hostname).resume() }
}

it('applies a cancellation that arrives in the same tick as its request', async () => {
  const { gateway, socket, post } = await rawClient()
  const cancel = JSON.stringify({ jsonrpc: '2.0', method: 'notifications/cancelled', params: { requestId: 1 } })
  socket.write(post(toolCall({ id: '1', tool: 'files__wait' })) + post(cancel))
  await waitFor('the cancellation', () => gateway.counters().cancelled === 1)
  await waitFor('the call to end', () => gateway.counters().activeCalls === 0)
  expect(gateway.counters()).toMatchObject({ clientsLeft: 0, internalErrors: 0 })
  socket.destroy()
})

it('makes the call of a client that disconnects right after sending it', async () => {
  const { gateway, calls, socket, post } = await rawClient()
  socket.end(post(toolCall({ id: '1', tool: 'files__wait' })))
  await waitFor('the disconnect', () => gateway.counters().clientsLeft === 1)
  expect(calls).toHaveLength(1)
})
