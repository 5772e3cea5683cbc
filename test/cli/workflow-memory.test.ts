import { expect, it, onTestFinished } from 'vitest'
import { FakeNode, runAgainst } from './fake-node.ts'

async function run(command: string, route: string, body: object) {
  const node = new FakeNode()
  onTestFinished(() => node.close())
  node.answers.set(route, { body })
  return runAgainst(await node.open(), command.split(' '))
}

it('advises a retry of a failed key only if there is a run to retry', async () => {
  async function adviceFor(retry?: string): Promise<string> {
    const body = { values: {}, keys: 1, steps: [], failed: [{ run: 'child', task: 'a', at: 0, retry }] }
    return (await run('workflow memory w', 'GET /v1/workflows/w/memory', body)).stderr
  }
  expect(await adviceFor('parent')).toContain('run retry parent')
  expect(await adviceFor()).not.toContain('retry')
})

it('keeps the piped columns of a run that has tolerated failures', async () => {
  const runs = [{ id: 'r', workflow: 'w', status: 'succeeded', createdAt: 0, owner: 'n1', toleratedFailures: 4 }]
  const { stdout, stderr } = await run('run list', 'GET /v1/runs', { runs })
  expect(stdout).toMatch(/\tn1\n$/)
  expect(stderr).toContain('run r has 4 tolerated failures')
})
