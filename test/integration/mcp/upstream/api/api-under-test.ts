/** A scripted HTTP API on loopback, and the link to it. */
import { once } from 'node:events'
import { createServer } from 'node:http'
import { buffer } from 'node:stream/consumers'
import { parseServerEntry } from '../../../../../src/config/server-entry.ts'
import { compileDocument } from '../../../../../src/features/servers/apis/openapi/compile.ts'
import { apiLinks } from '../../../../../src/mcp/upstream/api/api-link.ts'
import { defaultLimits } from '../../../../../src/mcp/upstream/limits.ts'
import { makeMask } from '../../../../../src/mcp/upstream/mask.ts'
import { withCredentialValues } from '../../../../../src/model/server/credential-references.ts'
import { realClock } from '../../../../../src/std/clock.ts'
import { sha256Hex } from '../../../../../src/std/hash.ts'
import { wholeText } from '../../../../../src/std/json/large-json.ts'

export const reply =
  (status: number, body: unknown = {}, headers = {}) =>
  (response) =>
    response
      .writeHead(status, { 'content-type': 'application/json', ...headers })
      .end(typeof body === 'string' || Buffer.isBuffer(body) ? body : JSON.stringify(body))

/** Each request takes the next answer of `script`, or else `usual`. */
export async function startApi(usual: (response, request) => unknown = reply(200)) {
  const requests = []
  const script = []
  const server = createServer((incoming, response) => {
    void buffer(incoming).then(
      (bytes) => {
        const request = {
          method: incoming.method,
          url: incoming.url,
          headers: incoming.headers,
          body: String(bytes),
          bytes,
        }
        requests.push(request)
        return (script.shift() ?? usual)(response, request)
      },
      () => response.destroy(),
    )
  })
  server.keepAliveTimeout = 0
  await once(server.listen(0, '127.0.0.1'), 'listening')
  return {
    url: `http://127.0.0.1:${server.address().port}`,
    requests,
    /** Also forgets the earlier requests. */
    answer(...answers) {
      requests.length = 0
      script.splice(0, Infinity, ...answers)
    },
    stop: () => new Promise((resolve) => server.close(resolve).closeAllConnections()),
  }
}

export const compile = (document) =>
  compileDocument(Buffer.from(typeof document === 'string' ? document : JSON.stringify(document)))

export function tableOf(document) {
  const compiled = compile(document)
  if ('problem' in compiled) throw new Error(compiled.problem)
  return JSON.parse(compiled.text)
}

export function linkTo(entry, { document = null, secrets = {}, limits = {}, tokens, stepFiles } = {}) {
  const api = { ...(document && { openapi: 'document.json' }), ...entry.api }
  const server = withCredentialValues({ ...parseServerEntry('s', { ...entry, api }).server, secrets })
  const mask = makeMask(server.link, {}, { api: server.api, credentials: Object.values(secrets) })
  const options = { server, link: server.link, latest: () => server, mask, tokens, clock: realClock, version: '1' }
  const source = apiLinks(
    { ...options, limits: { ...defaultLimits, ...limits } },
    document && { table: tableOf(document), sign: sha256Hex },
  )
  let settle
  const link = source.open({
    message(message) {
      const raw = wholeText(message)
      const { result } = JSON.parse(raw)
      const kind = result.isError ? 'tool-error' : 'result'
      settle({ kind, raw, text: result.content?.[0].text, output: result.structuredContent, tools: result.tools })
    },
    failed: (_, { kind, error }) =>
      settle({ kind, raw: error.message, text: error.message, waitMs: error.retryAfterMs }),
  })
  const request = (method, params) =>
    new Promise((resolve) => {
      settle = resolve
      link.request(1, `{"id":1,"method":"${method}","params":${params}}`, stepFiles && { stepFiles })
    })
  const json = (value) => (typeof value === 'string' ? value : JSON.stringify(value))
  return {
    call: (name, given: unknown = {}, meta = {}) =>
      request('tools/call', `{"name":"${name}","arguments":${json(given)},"_meta":${json(meta)}}`),
    list: () => request('tools/list', '{}'),
    close: () => link.close().then(() => source.close()),
  }
}
