import { readFileSync } from 'node:fs'
import { expect, it } from 'vitest'
import { stateModules } from '../../src/features/state-modules.ts'
import { keyringState } from '../../src/state/machine/keyring.ts'
import { defineModule, table } from '../../src/state/machine/module.ts'
import { memoryState } from '../doubles/memory-state.ts'

it('names the bound of every table in docs/internals/bounds.md', () => {
  const page = readFileSync(new URL('../../docs/internals/bounds.md', import.meta.url), 'utf8')
  const rows = [...page.matchAll(/^\| `([\w-]+)` +\|(.+)\| *\w.*\| *\w.*\|$/gm)]
  const named = rows.flatMap(([, module, tables]) =>
    [...tables.matchAll(/`(\w+)`/g)].map(([, name]) => `${module}.${name}`),
  )
  const declared = [keyringState, ...stateModules].flatMap((module) =>
    Object.keys(module.tables).map((name) => `${module.name}.${name}`),
  )
  expect(new Set(named)).toEqual(new Set(declared))
})

it('charges records to their quota owners through writes, rollbacks, snapshots and expiry', () => {
  const notes = table({ holderOf: (_, { by }) => by, expiresAt: () => 100 })
  const put = ({ tables }, { key, fails, ...note }) => {
    tables.notes.set(key, note)
    if (fails) throw new Error('failed')
  }
  const state = memoryState(defineModule({ name: 'notes', level: 2, tables: { notes }, commands: { put } }))
  const usage = () => Object.values(state.tables.notes.usage).map((budget) => budget.largest(9))
  state.apply('put', { key: '1', by: 'a', text: 'x'.repeat(9000) })
  state.apply('put', { key: '1', by: 'b', text: 'x'.repeat(5000) })
  const before = usage()
  expect(before).toEqual([[{ holder: 'b', held: 1 }], [{ holder: 'b', held: expect.closeTo(5250, -2.7) }]])
  expect(() => state.apply('put', { key: '1', by: 'c', fails: true })).toThrow('failed')
  expect(usage()).toEqual(before)
  state.reload()
  expect(usage()).toEqual(before)
  state.advanceTo(100)
  expect(usage()).toEqual([[], []])
})
