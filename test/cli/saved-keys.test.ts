import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { expect, it, onTestFinished } from 'vitest'
import { exchange } from '../../src/cli/saved-keys.ts'
import { keyFields, SavedLogins } from '../../src/cli/saved-logins.ts'
import { authWhoami } from '../../src/features/security/access/operations.ts'
import { OperatingError } from '../../src/model/operating-error.ts'
import { FakeNode, runAgainst } from './fake-node.ts'

it.each([
  [['outcome-unknown'], 'done', 'a b', true],
  [['outcome-unknown', 'outcome-unknown', 'outcome-unknown'], 'outcome-unknown', 'a b a', true],
  [['outcome-unknown', 'no-leader'], 'outcome-unknown', 'a b', true],
  [['cancelled'], 'cancelled', 'a', true],
  [['unauthenticated'], 'unauthenticated', 'a', false],
])('after %j, an exchange ends as %s, and keeps a secret that may be in use', async (failures, end, asked, isKept) => {
  const home = mkdtempSync(path.join(tmpdir(), 'quorate-keys-'))
  onTestFinished(() => rmSync(home, { recursive: true }))
  const store = SavedLogins.require({ HOME: home })
  const pending = store.pendingKey('the link')
  const nodes = []
  const outcome = await exchange(['a', 'b'], pending, async ([node]) => {
    const code = failures[nodes.push(node) - 1]
    if (code === undefined) return 'done'
    throw new OperatingError(code, 'failed')
  }).catch(({ code }) => code)
  expect([outcome, nodes.join(' '), store.pendingKey('the link').key === pending.key]).toEqual([end, asked, isKept])
})

it.each([
  ['whoami', {}, /revoked; if you have been given a new key, run "quorate login"/],
  ['connect', {}, /refuses your saved key; if you have been given a new key, run "quorate login"/],
  ['whoami', { QUORATE_API_KEY: 'other' }, /revoked\n$/],
])('"%s" with %j names the way out only if the saved key was refused', async (command, env, message) => {
  const home = mkdtempSync(path.join(tmpdir(), 'quorate-keys-'))
  const node = new FakeNode()
  onTestFinished(() => node.close().then(() => rmSync(home, { recursive: true })))
  const url = await node.open()
  const error = { code: 'unauthenticated', message: 'the API key is unknown, expired or revoked', retry: 'never' }
  node.answers.set(`GET ${authWhoami.path}`, { status: 401, body: { error } })
  const login = { urls: [url], members: [], principal: 'key:ada', isDefault: true, ...keyFields('qk1.old') }
  await SavedLogins.require({ HOME: home }).update(url, () => login)
  expect(await runAgainst(url, [command], { env: { HOME: home, ...env } })).toMatchObject({
    code: 6,
    stderr: expect.stringMatching(message),
  })
})
