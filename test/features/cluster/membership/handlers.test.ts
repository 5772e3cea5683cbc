import { expect, it, onTestFinished } from 'vitest'
import { OperatingError } from '../../../../src/model/operating-error.ts'
import { drainOperations } from '../../../../src/features/cluster/drain/stages.ts'
import { startAdmin } from '../../../api/http/scripted.ts'

it('records the address of a learner even if the outcome is unknown', async () => {
  const introduced = []
  const change = () => Promise.reject(new OperatingError('outcome-unknown', 'no outcome'))
  const { send, stop } = await startAdmin({ membership: { change, introduce: (...args) => introduced.push(args) } })
  onTestFinished(stop)
  const body = '{"id":"n4","address":"10.0.0.4:6272"}'
  expect(await send({ method: 'POST', path: '/v1/raft/learners', body })).toMatchObject({ status: 504 })
  expect(introduced).toEqual([['n4', '10.0.0.4:6272']])
})

it.each([
  ['POST', '/v1/tools/files__read/call', '{}'],
  ['GET', '/v1/kv/k?consistency=stale'],
  ['GET', '/v1/kv'],
  ['PUT', '/v1/kv/k', '1'],
  ['DELETE', '/v1/kv/k'],
  ['GET', '/v1/kv?watch=*'],
])('a drained node sends %s %s elsewhere', async (method, path, body) => {
  const { send, stop, operations } = await startAdmin({})
  operations.handleAfter([drainOperations('n1', { acceptsCalls: false }, {})])
  onTestFinished(stop)
  expect((await send({ method, path, body })).json).toMatchObject({ error: { code: 'draining', retry: 'elsewhere' } })
})
