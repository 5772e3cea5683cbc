/** The address guard on a real lookup, and the forms of an application that embeds a node. */
import { once } from 'node:events'
import { createServer } from 'node:net'
import { text } from 'node:stream/consumers'
import express from 'express'
import { expect, it, onTestFinished } from 'vitest'
import { ClientDocuments } from '../../../../src/features/security/authorization-server/client-documents.ts'
import { embeddedHandlers } from '../../../../src/library/node/handler.ts'
import { realClock } from '../../../../src/std/clock.ts'

async function portOf(server) {
  await once(server, 'listening')
  onTestFinished(() => void server.close())
  return server.address().port
}

it.each(['localhost', '127.0.0.1'])('does not let a published cluster contact %s for a document', async (host) => {
  let connections = 0
  const port = await portOf(
    createServer((socket) => void socket.destroy(void (connections += 1))).listen(0, '127.0.0.1'),
  )
  const documents = new ClientDocuments(() => ({ allowHosts: [], isLocal: false }), realClock)
  await expect(documents.read(`https://${host}:${port}/client.json`)).rejects.toThrow('is not at a public address')
  expect(connections).toBe(0)
})

it('passes on a token request that the application has already parsed', async () => {
  const { handler } = embeddedHandlers((request, response) => void text(request).then((body) => response.end(body)))
  const port = await portOf(express().use(express.urlencoded()).use(handler).listen(0, '127.0.0.1'))
  const body = new URLSearchParams('grant_type=refresh_token&resource=a%26b&resource=c')
  expect(await (await fetch(`http://127.0.0.1:${port}/oauth/token`, { method: 'POST', body })).text()).toBe(
    body.toString(),
  )
})
