import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { afterAll, expect, it, onTestFinished } from 'vitest'
import { childEnvironment } from '../../../../../src/process/child/environment.ts'
import { waitFor } from '../../../../wait.ts'
import { messageOf, resultOf, startUpstreams, stdioServer } from '../upstreams-under-test.ts'

async function start(settings = {}, link = {}, limits = {}) {
  const server = stdioServer('s', {}, 'quirky')
  const test = await startUpstreams([{ ...server, ...settings, link: { ...server.link, ...link } }], limits)
  onTestFinished(() => test.stop())
  return test
}

const failureOf = (test) => waitFor('a failure', () => test.statuses.find(({ status }) => status === 'failed')?.reason)

it('counts only allowed tools, and serves them while another list fails', async () => {
  const test = await start({ allow: { tools: ['filler399'], resources: [], prompts: [] } }, {}, { offerBytesMax: 5000 })
  expect(JSON.parse((await test.ready('s')).offer.tools)).toMatchObject([{ name: 'filler399' }])
  const reported = test.log.lines.filter(({ event }) => event === 'upstream-offer-refused')
  expect(reported[0].fields.error.message).toContain('resources/list with error -32603')
})

it('fails only the call whose result exceeds messageBytesMax', async () => {
  const test = await start({ messageBytesMax: 2_000_000 })
  await test.ready('s')
  const other = test.call('s', 'wait')
  const huge = await test.call('s', 'huge', { bytes: 3_000_000 })
  expect([huge.kind, messageOf(huge)]).toEqual(['unknown', expect.stringContaining('messageBytesMax (2000000)')])
  expect(resultOf(await other).content[0].text).toBe('released')
  expect(test.statuses.map(({ status }) => status)).toEqual(['starting', 'ready'])
})

it('waits startTimeoutMs for a server to start', async () => {
  const test = await start({ startTimeoutMs: 100 }, { env: { START_DELAY_MS: '1000' } }, { exitGraceMs: 0 })
  expect(await failureOf(test)).toMatch(/initialize within 100 ms.*startTimeoutMs/)
})

const folder = mkdtempSync(path.join(tmpdir(), 'quorate-spawn-'))
writeFileSync(`${folder}/crlf`, '#!/bin/sh\r\n', { mode: 0o755 })
writeFileSync(`${folder}/plain`, '')
afterAll(() => rmSync(folder, { recursive: true }))

it.each([
  ['command "nodee" not found in PATH', { command: 'nodee' }],
  ['command "node ..." not found in PATH; put arguments in "args"', { command: 'node --token secret' }],
  ['gone" does not exist', { cwd: `${folder}/gone` }],
  ['plain" is not a directory', { cwd: `${folder}/plain` }],
  ['"./plain" is not an executable file', { command: './plain', cwd: folder }],
  ['the interpreter of command "./crlf" was not found', { command: './crlf', cwd: folder }],
])('explains a failed spawn: %s', async (reason, link) => {
  expect(await failureOf(await start({}, link))).toContain(reason)
})

it('passes proxy and CA variables on, unless the entry sets its own', () => {
  const node = { http_proxy: 'a', HTTPS_PROXY: 'b', NO_PROXY: '.corp', SSL_CERT_FILE: '/ca', QUORATE_SECRET: 'x' }
  const bypassed = '.corp,localhost,127.0.0.1,::1'
  expect(childEnvironment(node, { HTTP_PROXY: 'own' })).toEqual({
    HTTP_PROXY: 'own',
    HTTPS_PROXY: 'b',
    NO_PROXY: bypassed,
    no_proxy: bypassed,
    SSL_CERT_FILE: '/ca',
  })
})
