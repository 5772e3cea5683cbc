import { expect, it, onTestFinished } from 'vitest'
import { FakeNode, refuse, runAgainst, type Answer } from './fake-node.ts'

async function run(args: string[], answers: Record<string, Answer>) {
  const node = new FakeNode()
  onTestFinished(() => node.close())
  for (const [route, answer] of Object.entries(answers)) node.answers.set(route, answer)
  return runAgainst(await node.open(), args)
}

it('lists the startable workflows to someone who may not read definitions', async () => {
  const list = (answer) =>
    run(['workflow', 'list'], { 'GET /v1/workflows': refuse(403, 'denied'), 'GET /v1/startable-workflows': answer })
  expect((await list({ body: { workflows: [{ name: 'pay', description: 'Pays.' }] } })).stdout).toMatch(/pay\s+Pays\./)
  // An older node lacks the route.
  expect((await list(refuse(404, 'not-found'))).stderr).toContain('message of denied')
})

it('prints the prefill of an approval, and says how to change it', async () => {
  const body = { arguments: null, requirements: [], decisions: [], createdAt: 0, expiresAt: null, prefill: { n: 1 } }
  const { stdout, stderr } = await run(['approval', 'show', 'a'], { 'GET /v1/approvals/a': { body } })
  expect(stdout).toContain('prefill:\n{\n  "n": 1\n}')
  expect(stderr).toContain('--data')
})
