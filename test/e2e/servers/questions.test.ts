import { expect, it } from 'vitest'
import { fixturePath } from '../../fixtures/fixture-process.ts'
import { expectTwoUsersAsked, withStatelessServer } from './asking-users.ts'

it('lets a stateless server on the TypeScript SDK ask two users, also after its node was killed', () =>
  expectTwoUsersAsked([process.execPath, fixturePath('careful'), 'legacy']))

it('asks 50 users on one process', async () => {
  const names = Array.from({ length: 50 }, (_, index) => `user${index}`)
  const { cluster, show, connect } = await withStatelessServer(names, [process.execPath, fixturePath('asking')])
  const users = await Promise.all(names.map((name, index) => connect(name, cluster.nodes[index % 3])))
  for (const user of users) expect(await user.call('ask')).not.toMatch(/^failed/)
  expect((await show()).processes.running).toBe(1)
  expect(users.map(({ heard }) => heard.filter((text) => text === 'Who are you?').length)).toEqual(names.map(() => 1))
})
