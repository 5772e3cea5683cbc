import { expect, it, onTestFinished } from 'vitest'
import { directoryWith } from '../features/servers/packages/archives.ts'
import { FakeNode, refuse, runAgainst } from './fake-node.ts'

it.each([
  [403, 'denied', true],
  [400, 'bad-request', false],
])('uploads after a refused dry run only if the upload may change the answer (%i)', async (status, code, uploads) => {
  const node = new FakeNode()
  const url = await node.open()
  onTestFinished(() => node.close())
  node.answers.set('GET /v1/servers/notes', { body: { definition: { command: 'node', args: ['main.js'] } } })
  node.answers.set('PATCH /v1/servers/notes', refuse(status, code))
  node.answers.set('POST /v1/packages', refuse(507, 'disk-full'))
  const { stderr } = await runAgainst(url, ['server', 'update', 'notes', '--upload', directoryWith({ 'main.js': '' })])
  expect(stderr).toContain(`message of ${uploads ? 'disk-full' : code}`)
})
