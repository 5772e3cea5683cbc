/** Shared by the tests that need bubblewrap. */
import { once } from 'node:events'
import { mkdirSync, mkdtempSync, realpathSync, writeFileSync } from 'node:fs'
import { createServer, type RequestListener } from 'node:http'
import type { AddressInfo } from 'node:net'
import { tmpdir } from 'node:os'
import path from 'node:path'
import type { LocalNode } from '../../scripts/lib/local-cluster.ts'
import { findOnPath } from '../../src/process/sandbox/support.ts'
import { call } from '../e2e/server-api.ts'

export const inspectorFile = path.join(import.meta.dirname, 'inspector.mjs')
export const inspector = { command: process.execPath, args: [inspectorFile] }

export const installed = (command: string) => realpathSync(findOnPath(command, process.env.PATH ?? '', '/') ?? command)

export async function callTool(node: LocalNode, tool: string, input = {}) {
  const { status, body } = await call(node, tool, input)
  if (status !== 200) throw new Error(JSON.stringify(body))
  return body.result ?? body
}

/** The result of one of the inspector's tools, or its error code. */
export async function inspect(node: LocalNode, tool: string, input = {}) {
  return (await callTool(node, tool, input)).structuredContent.value
}

export function directoryWith(files: Record<string, string>): string {
  const root = realpathSync(mkdtempSync(path.join(tmpdir(), 'quorate-sandbox-')))
  for (const [name, text] of Object.entries(files)) {
    mkdirSync(path.dirname(path.join(root, name)), { recursive: true })
    writeFileSync(path.join(root, name), text)
  }
  return root
}

export async function listen(handler: RequestListener = (_request, response) => response.end('hello')) {
  const server = createServer(handler).listen(0, '127.0.0.1')
  await once(server, 'listening')
  const { port } = server.address() as AddressInfo
  const listener = { port, url: `http://127.0.0.1:${port}`, connections: 0, close: () => void server.close() }
  server.on('connection', () => (listener.connections += 1))
  return listener
}
