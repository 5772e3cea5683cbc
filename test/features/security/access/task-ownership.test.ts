import { expect, it } from 'vitest'
import { checkTaskOwnership } from '../../../../src/features/security/access/task-ownership.ts'

it('hides the tasks of other principals that a server would reveal', async () => {
  const results = { 'tools/call': '{"task":{"taskId":"1"}}', 'tasks/list': '{"tasks":[{"taskId":"1"},{"taskId":"2"}]}' }
  const execute = checkTaskOwnership()(async ({ method }) => ({ kind: 'result', result: results[method] ?? '{}' }))
  const ask = (id, method, params = '{"taskId":"1"}') =>
    execute({ server: 's', method, params, origin: {}, context: { principal: { id } } })
  await ask('a', 'tools/call', '{"task":{}}')
  expect(await ask('a', 'tasks/result')).toMatchObject({ kind: 'result' })
  expect(await ask('b', 'tasks/result')).toMatchObject({ kind: 'error' })
  expect(await ask('a', 'tasks/get', '{"taskId":"2","taskId":"1"}')).toMatchObject({ kind: 'error' })
  expect(await ask('a', 'tasks/list')).toMatchObject({ result: '{"tasks":[{"taskId":"1"}]}' })
  expect(await ask('b', 'tasks/list')).toMatchObject({ result: '{"tasks":[]}' })
})
