import type { IncomingMessage } from 'node:http'
import { describe, expect, it } from 'vitest'
import { accepts, refusalOfHeaders } from '../../../src/mcp/gateway/shared/http-rules.ts'

const posted = (headers: Record<string, string>): IncomingMessage =>
  ({ headers: { 'content-type': 'application/json', accept: both, ...headers } }) as IncomingMessage
const both = 'application/json, text/event-stream'

describe('the headers of a POST', () => {
  it.each([
    both,
    '*/*',
    'application/*, text/*;q=0.1',
    'text/event-stream,application/json',
    'Application/JSON;q=0.9 , text/html, TEXT/event-stream ; q=1',
    ' application/json ,text/event-stream;charset=utf-8, */*',
  ])('allow Accept: %j', (accept) => {
    expect(refusalOfHeaders(posted({ accept }))).toBeUndefined()
  })

  it.each([
    '',
    '*/*, text/event-stream;q=0',
    'text/*',
    'application/json',
    'text/event-stream',
    'application/jsonl, text/event-stream',
    'x-application/json, text/event-stream',
    'text/html;application/json, text/event-stream',
    'application/json text/event-stream',
  ])('refuse Accept: %j', (accept) => {
    expect(refusalOfHeaders(posted({ accept }))?.status).toBe(406)
  })

  it.each(['application/json', ' Application/Json ; charset=utf-8', 'application/json;'])(
    'allow Content-Type: %j',
    (type) => {
      expect(refusalOfHeaders(posted({ 'content-type': type }))).toBeUndefined()
    },
  )

  it.each(['', 'text/plain', 'application/json-seq', 'text/plain; application/json', 'application/json, text/plain'])(
    'refuse Content-Type: %j',
    (type) => {
      expect(refusalOfHeaders(posted({ 'content-type': type }))?.status).toBe(415)
    },
  )
})

it('a request without Accept accepts everything', () => {
  expect(accepts({ headers: {} } as IncomingMessage, 'text/event-stream')).toBe(true)
})
