import { expect, it } from 'vitest'
import { accessState } from '../../../../src/features/security/access/state.ts'
import { memoryState } from '../../../doubles/memory-state.ts'

it('a restore keeps a rotated key, and no link, because the old cluster may have accepted it', () => {
  const state = memoryState(accessState, { now: () => 1000 })
  const fields = {
    roles: ['client'],
    isFresh: false,
    inviter: { id: 'key:admin', roles: [] },
    keyLifeMs: null,
    ca: null,
  }
  for (const name of ['ada', 'bob']) state.apply('invite', { ...fields, name, hash: `link of ${name}`, lifeMs: 1000 })
  state.apply('accept', { hash: 'link of ada', keyHash: 'first' })
  const from = { firstHash: 'first', count: 0 }
  state.apply('rotateKey', { name: 'ada', from, hash: 'second', overlapMs: 0, endsGrants: false })
  state.restoreBackup()
  expect(state.tables.keys.get('ada')).toMatchObject({ hash: 'second', rotation: { firstHash: 'first', count: 1 } })
  expect(state.apply('accept', { hash: 'link of bob', keyHash: 'third' })).toBe('unknown')
})
