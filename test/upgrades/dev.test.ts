import { expect, it } from 'vitest'
import { releasedBuild } from '../../scripts/lib/released-build.ts'
import { DevUser } from '../e2e/dev-user.ts'

it('starts the data of the last release with a drained node and without n1, and its advice brings both back', async () => {
  const user = await DevUser.start(`node '${(await releasedBuild()).cli}' dev`)
  await user.drain('n3')
  await user.leave('n1')
  await user.restart('SIGINT', 'all')
  const [, advice] = await user.dev.prints(/to bring n3 back: (.*)/)
  expect(await user.terminals.run(advice)).toContain('n3 is back in service')
  user.members.get('n3').isDrained = false
  await user.replace('n1')
  expect(JSON.parse(await user.cli('token', 'list', '--json')).tokens).toMatchObject([{ usedBy: ['n1'] }])
  await user.restart('SIGKILL', 'dev')
})
