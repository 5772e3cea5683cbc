import { expect, it } from 'vitest'
import { groupsState } from '../../../../src/features/clients/groups/state.ts'
import { GroupStore } from '../../../../src/features/clients/groups/store.ts'
import { memoryState } from '../../../doubles/memory-state.ts'

const saying = (instructions) => ({ instructions, include: [], exclude: [], tools: {}, discovery: 'list' })
const members = ['n1', 'n2']

it('applies the last change of any file, and forgets a group with its last file', async () => {
  const { handle: state } = memoryState(groupsState)
  const start = (node, groups) => new GroupStore(state, { node, groups })
  await state.propose('register', { name: 'g', definition: saying('api'), ifRevision: 0 })
  const [n1, n2] = [start('n1', { g: saying('old') }), start('n2', { g: saying('old') })]
  for (const store of [n1, n2]) await store.replicate(members)

  n1.reload({ g: saying('new') })
  expect([n1, n2].map(({ current }) => current.get('g').definition.instructions)).toEqual(['new', 'old'])
  await n1.replicate(members)
  // A restart with an unchanged file is no change.
  const restarted = start('n2', { g: saying('old') })
  await restarted.replicate(members)
  expect(restarted.current.get('g')).toEqual({
    source: 'file',
    node: 'n1',
    definition: saying('new'),
    dissenters: ['n2'],
  })

  n1.reload({})
  await n1.replicate(['n1'])
  expect(n1.current.size).toBe(0)
})
