import * as fc from 'fast-check'
import { expect, it } from 'vitest'
import { readBody } from '../../../src/mcp/protocol/client-messages.ts'
import { downgradeResult } from '../../../src/mcp/protocol/downgrade.ts'
import { MessageOutline } from '../../../src/mcp/protocol/message-outline.ts'
import { readServerMessages } from '../../../src/mcp/protocol/server-messages.ts'

it.each([
  ['\uFEFF{"jsonrpc":"2.0","id":1,"method":"ping","params":null}', { kind: 'request', params: '{}' }],
  ['{"jsonrpc":"2.0","id":"a","result":{"n":1},"error":null}', { kind: 'response', result: '{"n":1}', error: null }],
])('reads %s from a client', (text, message) => {
  expect(readBody(Buffer.from(text))).toMatchObject(message)
})

it.each([
  ['{"id":1,"result":null,"error":{"code":1,"message":"x"}}', { kind: 'error' }],
  ['{"id":"1","method":null,"result":null}', { kind: 'result', id: 1, result: '{}' }],
  ['{"level":"info","method":"GET","id":1}', { kind: 'rubbish' }],
  ['{"level":"info","id":7,"msg":"called"}', { kind: 'rubbish' }],
  ['{"level":"info","id":7,"result":{"ok":true}}', { kind: 'rubbish' }],
  ['{"level":"warn","id":7,"error":{"code":1,"message":"will retry"}}', { kind: 'rubbish' }],
  ['{"level":"info","id":7,"method":"tools/call"}', { kind: 'rubbish' }],
  ['{"level":"info","jsonrpc":"2.0","id":7}', { kind: 'rubbish' }],
  ['[{"id":7,"name":"a row"}]', { kind: 'rubbish' }],
  ['{"id":7}', { kind: 'rubbish' }],
  ['{"id":7,"result":"ok"}', { kind: 'rubbish' }],
  ['{"id":7,"error":"will retry"}', { kind: 'rubbish' }],
  ['{"jsonrpc":"2.0","id":7,"result":{},"tookMs":3}', { kind: 'result' }],
  ['{"jsonrpc":"2.0","id":7}', { kind: 'bad-answer' }],
])('reads %s from a server', (text, message) => {
  expect(readServerMessages(text)).toMatchObject([message])
})

it('finds the top-level id of an oversized message, however it is chunked', async () => {
  await fc.assert(
    fc.property(fc.jsonValue(), fc.string(), fc.integer({ min: 1, max: 50 }), (value, text, size) => {
      const bytes = Buffer.from(
        JSON.stringify({ jsonrpc: '2.0', note: text.repeat(200), result: { id: 1, value }, id: 7, more: [{ id: 2 }] }),
      )
      const outline = new MessageOutline()
      for (let at = 0; at < bytes.length; at += size) outline.push(bytes.subarray(at, at + size))
      expect(readServerMessages(outline.text)).toEqual([{ kind: 'result', id: 7, result: '{}' }])
    }),
    { seed: 1 },
  )
})

const link = { type: 'resource_link', uri: 'x:/a', name: 'a' }
const audio = { type: 'audio', data: 'AAAA', mimeType: 'audio/wav' }
const asText = (value) => ({ type: 'text', text: JSON.stringify(value) })

it.each([
  ['2025-06-18', { content: [link] }, { content: [link] }],
  ['2025-03-26', { content: [link, audio] }, { content: [asText(link), audio] }],
  ['2025-03-26', { messages: [{ content: link }] }, { messages: [{ content: asText(link) }] }],
  ['2025-03-26', { structuredContent: { a: 1 } }, { content: [asText({ a: 1 })] }],
  ['2024-11-05', { content: [audio] }, { content: [{ type: 'resource', resource: { blob: 'AAAA' } }] }],
])('adapts to %s: %j', (revision, result, expected) => {
  expect(JSON.parse(downgradeResult(JSON.stringify(result), revision))).toMatchObject(expected)
})
