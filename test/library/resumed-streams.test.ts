import { expect, it, onTestFinished } from 'vitest'
import { z } from 'zod'
import { defineServer } from '../../src/index.ts'
import { authenticate } from './helpers.ts'

/** A store as the SDK's interface describes it: it replays the later events of one stream. */
function makeEventStore() {
  const events = []
  return {
    storeEvent: async (stream, message) => String(events.push({ stream, message })),
    async replayEventsAfter(id, { send }) {
      const { stream } = events[id - 1]
      for (const [at, event] of events.entries())
        if (at >= Number(id) && event.stream === stream) await send(String(at + 1), event.message)
      return stream
    },
  }
}

async function openSession(url, user) {
  const headers = {
    authorization: `Bearer ${user}`,
    accept: 'application/json, text/event-stream',
    'content-type': 'application/json',
  }
  const post = (body) => fetch(url, { method: 'POST', headers, body: JSON.stringify({ jsonrpc: '2.0', ...body }) })
  const params = { protocolVersion: '2025-06-18', capabilities: {}, clientInfo: { name: user, version: '1' } }
  headers['mcp-session-id'] = (await post({ id: 1, method: 'initialize', params })).headers.get('mcp-session-id')
  await post({ method: 'notifications/initialized' })
  return {
    say: (text) => post({ id: text, method: 'tools/call', params: { name: 'say', arguments: { text } } }),
    /** Returns a function that reads the stream up to a text, and returns all that it has had. */
    async listen(more = {}) {
      const { body } = await fetch(url, { headers: { ...headers, ...more } })
      const reader = body.pipeThrough(new TextDecoderStream()).getReader()
      let received = ''
      return async (text) => {
        while (!received.includes(text)) {
          const { done, value } = await reader.read()
          expect(done, received).toBe(false)
          received += value
        }
        return received
      }
    },
  }
}

it("replays none of another user's notifications when a stream is resumed", async () => {
  const server = defineServer({ name: 'notes', authenticate })
  server.addTool({
    name: 'say',
    parameters: z.object({ text: z.string() }),
    execute: ({ text }, { log }) => (log.info(text), 'said'),
  })
  // With JSON responses, a call's notifications take the session's own stream.
  await server.start({ httpStream: { port: 0, enableJsonResponse: true, eventStore: makeEventStore() } })
  onTestFinished(() => server.stop())
  const [ada, bob] = [await openSession(server.url, 'ada'), await openSession(server.url, 'bob')]
  const [readAda, readBob] = [await ada.listen(), await bob.listen()]
  await ada.say('first-of-ada')
  const [, lastEventId] = /^id: (.+)$/m.exec(await readAda('first-of-ada'))
  await bob.say('only-for-bob')
  await readBob('only-for-bob')
  await ada.say('second-of-ada')
  await readAda('second-of-ada')

  const readAgain = await ada.listen({ 'last-event-id': lastEventId })
  expect(await readAgain('second-of-ada')).not.toContain('only-for-bob')
})
