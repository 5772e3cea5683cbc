import { expect, it } from 'vitest'
import { startWorkflows } from './workflow-cluster.ts'

const reviewed = (ms) => ({
  steps: {
    draft: { tool: 't', arguments: { ms } },
    review: { approval: { message: 'Go?' }, dependsOn: ['draft'] },
    build: { tool: 't', arguments: { ms }, dependsOn: ['review'] },
    release: { approval: { message: 'Really?' }, dependsOn: ['build'] },
  },
})

it('lets a script decide right after the start, and names a later step', async () => {
  const cluster = await startWorkflows()
  const id = await cluster.start(reviewed(2000))
  await cluster.call('run.approve', { id })
  await cluster.call('run.reject', { id, step: 'release' })
  expect((await cluster.reach(id)).error.message).toContain('rejected')
})

it('does not pass a repeated approval on to the next step', async () => {
  const cluster = await startWorkflows()
  const id = await cluster.start(reviewed(2000))
  await cluster.call('run.approve', { id })
  await expect(cluster.call('run.approve', { id })).rejects.toThrow('has no step that waits for approval')
})

it('gives up at the timeout, and leaves nothing approved', async () => {
  const cluster = await startWorkflows()
  const id = await cluster.start(reviewed(40_000))
  await expect(cluster.call('run.approve', { id })).rejects.toThrow(/reached none within \d+ ms/)
  await cluster.advance(100_000)
  expect(cluster.tables.tasks.get(`${id}/review`).status).toBe('waiting')
})
