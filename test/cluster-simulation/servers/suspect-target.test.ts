import { expect, it } from 'vitest'
import { simulate } from '../world/cluster.ts'

it('moves a server to a node that has been silent for a moment, instead of rolling the update back', () =>
  simulate({ scripts: { echo: () => ({ tools: {} }) } }, async (cluster) => {
    const leader = cluster.machines.find(({ parts }) => parts.isLeader())
    const target = cluster.machines.find((machine) => machine !== leader)
    const on = ({ id }) => ({ placement: { replicas: 1, where: { node: id } } })
    await cluster.admin('POST /servers', { name: 'echo', command: 'echo', ...on(leader) })
    await cluster.serverWhen('echo', ({ isServing }) => isServing)
    const thaw = target.freeze()
    const isMissed = () => leader.parts.consensus.status().raft.progress.some(({ isActive }) => !isActive)
    await cluster.time.until(isMissed, 5000, 10)
    cluster.time.after(200, thaw)
    await cluster.admin('PATCH /servers/echo', on(target), { machine: leader })
    const { rollout } = await cluster.serverWhen('echo', (view) => view.rollout.id && view.rollout.status !== 'running')
    expect(rollout).toMatchObject({ status: 'complete' })
  }))
