import { expect, it } from 'vitest'
import { DeclaredPolicies } from '../../../../src/features/security/policies/declared-policies.ts'
import { policiesState } from '../../../../src/features/security/policies/state.ts'
import { memoryState } from '../../../doubles/memory-state.ts'

const members = ['n1', 'n2']
const summary = ({ current }) => current.map(({ name, deny, nodes }) => `${name} ${deny} ${nodes}`)

async function setUp() {
  const { handle } = memoryState(policiesState)
  const n1 = new DeclaredPolicies(
    'n1',
    [
      { name: 'a', deny: 'old' },
      { name: 'b', deny: 'old' },
    ],
    handle,
  )
  const n2 = new DeclaredPolicies('n2', null, handle)
  await n1.replicate(members)
  return { handle, n1, n2 }
}

it('adds up the files, and prefers the one that changed last', async () => {
  const { n1, n2 } = await setUp()
  n2.reload([{ name: 'a', deny: 'new' }])
  expect(summary(n2)).toEqual(['b old n1', 'a new n1,n2'])
  await n2.replicate(members)
  expect(summary(n1)).toEqual(summary(n2))
  n1.reload(null)
  await n1.replicate(members)
  expect(summary(n2)).toEqual(['a new n2'])
})

it('keeps the policies of a node that restarts without the section', async () => {
  const restarted = new DeclaredPolicies('n1', null, (await setUp()).handle)
  await restarted.replicate(members)
  expect([restarted.current.length, restarted.warnings(members)]).toEqual([
    2,
    [expect.stringContaining('policies: []')],
  ])
})

it("keeps a former member's policies until the next change", async () => {
  const { n2 } = await setUp()
  await n2.replicate(['n2'])
  expect(n2.warnings(['n2'])).toHaveLength(2)
  n2.reload([])
  await n2.replicate(['n2'])
  expect(n2.current).toEqual([])
})
