import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { expect, it, onTestFinished } from 'vitest'
import { exchange } from '../../src/cli/saved-keys.ts'
import { SavedLogins } from '../../src/cli/saved-logins.ts'
import { OperatingError } from '../../src/model/operating-error.ts'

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
