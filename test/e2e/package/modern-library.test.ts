import { mkdtempSync, rmSync } from 'node:fs'
import { createRequire } from 'node:module'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { expect, it, onTestFinished } from 'vitest'
import { freePorts } from '../../../scripts/lib/free-ports.ts'
import { answering, modernRequest } from '../modern-client.ts'

const { createNode, defineServer } = createRequire(import.meta.url)('quorate')

it('lets a mounted server elicit from a stateless client, which has no session', async () => {
  const dataDir = mkdtempSync(path.join(tmpdir(), 'quorate-modern-'))
  const http = `127.0.0.1:${(await freePorts(1))[0]}`
  const anyPort = '127.0.0.1:0'
  const node = await createNode({
    config: { node: { dataDir }, listen: { http, raft: anyPort, peer: anyPort }, log: { level: 'error' } },
  })
  onTestFinished(async () => {
    await node.close({ drain: false })
    rmSync(dataDir, { recursive: true, force: true })
  })
  const server = defineServer({ name: 'test' })
  const form = { message: 'Sure?', requestedSchema: { type: 'object', properties: {} } }
  server.addTool({
    name: 'ask',
    execute: async (_, { elicit, sessionId }) => `${(await elicit(form)).action} ${sessionId}`,
  })
  await node.mount('own', server)

  const call = async (retry = {}) =>
    (
      await modernRequest(
        `http://${http}/mcp`,
        'tools/call',
        { name: 'own__ask', ...retry },
        { capabilities: { elicitation: {} } },
      )
    ).result
  expect((await call(answering(await call(), { action: 'decline' }))).content).toEqual([
    { type: 'text', text: 'decline undefined' },
  ])
})
