import { expect, it } from 'vitest'
import { confirmIncompleteEntries } from '../../../src/cli/commands/install/incomplete-entries.ts'
import { loadConfigObject } from '../../../src/config/load.ts'

const configWith = (notes) => loadConfigObject({ mcpServers: { notes } }, { needsSecret: false }).config
const node = { config: configWith({ command: 'notes' }), featureLevel: 13, hasAuthentication: true }

function confirm(changes = {}, yes = false) {
  const said = []
  const terminal = { stderr: { write: (text) => said.push(text) }, stdout: {} }
  return { said, done: confirmIncompleteEntries(terminal, { ...node, ...changes }, yes) }
}

it('shows the keys to write, and goes on only with consent', async () => {
  const { said, done } = confirm()
  await expect(done).rejects.toThrow(
    "nothing was changed; complete these entries in the node's file first, or add --yes",
  )
  expect(said.join('')).toMatch(/server notes serves only admins.*\nsandbox: false\nisolation: shared\n$/s)
  await expect(confirm({}, true).done).resolves.toBeUndefined()
})

it.each([
  ['without authentication', { hasAuthentication: false }],
  ['if the rule is in force already', { featureLevel: 14 }],
  ['if the entry is complete', { config: configWith({ command: 'notes', sandbox: false, isolation: 'shared' }) }],
])('does not ask %s', async (_, changes) => {
  const { said, done } = confirm(changes)
  await done
  expect(said).toEqual([])
})
