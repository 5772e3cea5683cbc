import { expect, it } from 'vitest'
import { handleNodeLogs } from '../../../src/features/observability/logs/handlers.ts'
import { OperatingError } from '../../../src/model/operating-error.ts'

function readLogOfNodeThatFails(message) {
  let handler
  const rpc = { handle() {}, request: () => Promise.reject(new OperatingError('server-unavailable', message)) }
  handleNodeLogs({ register: (_, given) => (handler = given) }, { rpc, members: () => ['n3'], allows: () => true })
  return handler({ id: 'n3' }, {})
}

it('names an older release as a reason why a node does not serve its log', async () => {
  await expect(readLogOfNodeThatFails('node n3 is not serving node.logs')).rejects.toMatchObject({
    code: 'server-unavailable',
    message: expect.stringContaining('node n3 runs a release before 0.3.0'),
  })
  await expect(readLogOfNodeThatFails('node n3 is unreachable')).rejects.toThrow('node n3 is unreachable')
})
