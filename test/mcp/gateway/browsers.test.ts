import { describe, expect, it } from 'vitest'
import { echo, initializeText, mcpHeaders, request, startGateway, toolCall } from './gateway-under-test.ts'

const listed = 'https://console.example'

function preflight(url: string, origin: string, method = 'POST'): Promise<Response> {
  return fetch(url, {
    method: 'OPTIONS',
    headers: {
      Origin: origin,
      'Access-Control-Request-Method': method,
      'Access-Control-Request-Headers': 'content-type,mcp-session-id,mcp-protocol-version',
    },
  })
}

describe('a page from an allowed origin', () => {
  it.each(['', '/files', '/nobody'])('passes the preflight at /mcp%s', async (path) => {
    const { url } = await startGateway()
    const allowed = await preflight(`${url}${path}`, listed)
    expect(allowed.status).toBe(204)
    expect(allowed.headers.get('access-control-allow-origin')).toBe(listed)
    expect(allowed.headers.get('access-control-allow-methods')).toBe('GET, POST, DELETE')
    const headers = allowed.headers.get('access-control-allow-headers')?.toLowerCase().split(', ')
    expect(headers).toEqual(
      expect.arrayContaining(['content-type', 'accept', 'mcp-session-id', 'mcp-protocol-version', 'last-event-id']),
    )
  })

  it('can read responses, errors, streams and the session id', async () => {
    const { url } = await startGateway({ perform: echo })
    const headers = { ...mcpHeaders, Origin: listed }
    const opened = await fetch(url, { method: 'POST', headers, body: initializeText() })
    const session = { ...headers, 'Mcp-Session-Id': opened.headers.get('mcp-session-id') ?? '' }
    const streamed = await fetch(url, {
      method: 'POST',
      headers: session,
      body: toolCall({ id: '1', tool: 'files__read', meta: '{"progressToken":1}' }),
    })
    expect(streamed.headers.get('content-type')).toBe('text/event-stream')
    const refused = await fetch(url, { method: 'POST', headers, body: request('1', 'ping') })
    expect(refused.status).toBe(400)
    for (const response of [opened, streamed, refused]) {
      expect(response.headers.get('access-control-allow-origin')).toBe(listed)
      expect(response.headers.get('access-control-expose-headers')).toContain('Mcp-Session-Id')
      expect(response.headers.get('vary')).toBe('Origin')
      await response.text()
    }
  })
})

describe('a page from another origin', () => {
  it.each([
    ['https://evil.example', 403, 403],
    ['null', 403, 403],
    // Local programs send such an origin. Answering is safe, because no page can read the response.
    ['http://localhost:8080', 405, 200],
  ])('%s gets no CORS headers', async (origin, requested, posted) => {
    const { url } = await startGateway()
    const response = await preflight(url, origin)
    expect(response.status).toBe(requested)
    expect(response.headers.get('access-control-allow-origin')).toBeNull()
    const answered = await fetch(url, {
      method: 'POST',
      headers: { ...mcpHeaders, Origin: origin },
      body: initializeText(),
    })
    expect(answered.status).toBe(posted)
    expect(answered.headers.get('access-control-allow-origin')).toBeNull()
  })
})

describe('an OPTIONS request that is not a preflight', () => {
  it('gets 405', async () => {
    const { url } = await startGateway()
    const response = await fetch(url, { method: 'OPTIONS', headers: { Origin: listed } })
    expect(response.status).toBe(405)
  })
})
