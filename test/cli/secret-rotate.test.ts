import { once } from 'node:events'
import { mkdirSync, mkdtempSync, rmSync } from 'node:fs'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { expect, it, onTestFinished } from 'vitest'
import { runAgainst } from './fake-node.ts'

/** Continues an unfinished rotation with `--new-ca`. The rotation then ends with these fields. */
async function resume(end: object, prepare = (_file: string): void => undefined) {
  const nodes = [{ id: 'n1', state: 'current', reachable: true }]
  const answers = {
    'GET /v1/secret': { secretId: 'b', nextSecretId: null, rotatedAt: 1, canReplaceCa: true, nodes, ...end },
    'POST /v1/secret/rotate': { secretId: 'a', nextSecretId: 'b', rotatedAt: null, nodes },
    'GET /v1/client-setup': { ca: null, link: 'https://127.0.0.1:1' },
    'POST /v1/secret/ca': { ca: 'new' },
  }
  const asked: string[] = []
  const server = createServer(({ method, url }, response) => {
    asked.push(`${method} ${url}`)
    response.setHeader('content-type', 'application/json').end(JSON.stringify(answers[`${method} ${url}`]))
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  const dir = mkdtempSync(path.join(tmpdir(), 'quorate-rotate-'))
  onTestFinished(() => (server.close(), rmSync(dir, { recursive: true })))
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`
  prepare(path.join(dir, 'secret'))
  const result = await runAgainst(url, ['secret', 'rotate', path.join(dir, 'secret'), '--new-ca'])
  return { ...result, hasNewCa: asked.includes('POST /v1/secret/ca') }
}

it('replaces the CA at the end of a rotation that it has resumed', async () => {
  expect(await resume({})).toMatchObject({ code: 0, hasNewCa: true })
})

it('warns if it cannot delete the file that marks the command as unfinished', async () => {
  const stderr = expect.stringMatching(/cannot delete .*secret\.unfinished; delete it/)
  expect(await resume({}, (file) => mkdirSync(`${file}.unfinished`))).toMatchObject({ code: 0, hasNewCa: true, stderr })
})

it('keeps the CA if a node has left with the new secret', async () => {
  const stderr = expect.stringContaining('n3 may have received the secret')
  expect(await resume({ formerHolders: ['n3'] })).toMatchObject({ code: 1, hasNewCa: false, stderr })
})
