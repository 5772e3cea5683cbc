import { expect, it, onTestFinished } from 'vitest'
import { connect } from '../../src/library/cluster/connect.ts'
import { FakeNode, refuse } from '../cli/fake-node.ts'

it('waits for a run through broken connections and an election', async () => {
  const node = new FakeNode()
  const cluster = connect(await node.open())
  onTestFinished(() => cluster.close().then(() => node.close()))
  const ended = { status: 'succeeded', finishedAt: 1 }
  node.answers.set('GET /v1/runs/r', [
    { body: { status: 'running' } },
    { cut: true },
    { cut: true },
    refuse(503, 'no-leader'),
    { body: ended },
    { body: { ...ended, outputs: 7 } },
  ])
  expect(await cluster.runs.wait('r')).toMatchObject({ outputs: 7 })
})
