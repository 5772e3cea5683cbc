/** The decisions of one pod. test/deploy runs real ones. */
import { setImmediate as nextTurn } from 'node:timers/promises'
import { describe, expect, it, onTestFinished, vi } from 'vitest'
import { loadConfigObject } from '../../../../src/config/load.ts'
import { admissionStep, foundersOf, isSurplus } from '../../../../src/features/cluster/scaling/core/rules.ts'
import { Scaling } from '../../../../src/features/cluster/scaling/scaling.ts'
import { OperatingError } from '../../../../src/model/operating-error.ts'
import { silentLog } from '../../../../src/std/log/log.ts'
import { ManualClock } from '../../../cluster/consensus/manual-clock.ts'

const scale = (desired: number, existing = desired) => ({ name: 'q', desired, existing })

function makePod(node: string, given: object = {}) {
  const clock = new ManualClock()
  const world = {
    size: scale(3) as object,
    clusterId: 'c' as string | null,
    role: 'follower',
    configuration: { voters: ['q-0', 'q-1', 'q-2'], votersOutgoing: [], learners: [] as string[] },
    dead: [] as string[],
    drains: new Map(),
    isRemoving: false,
    ...given,
  }
  const did: string[] = []
  const handle = vi.fn<(...args: unknown[]) => void>()
  const scaling = new Scaling({
    node,
    generation: 1,
    statefulSet: 'q',
    readScale: () => (world.size instanceof Error ? Promise.reject(world.size) : Promise.resolve(world.size)),
    status: () => ({ clusterId: world.clusterId, promised: null, raft: world.clusterId && world }),
    cluster: {
      newestConfiguration: async () => world.configuration,
      state: { drains: () => world.drains, members: () => [] },
    },
    setFounders: (founders) => did.push(`founders ${founders}`),
    isCaughtUp: () => true,
    isAlive: (other) => !world.dead.includes(other),
    isRemoving: () => world.isRemoving,
    rpc: { handle },
    mayVote: () => true,
    changeMembers: async (change) => did.push(`${change.kind} ${change.node}`),
    removeMember: async (other) => {
      did.push(`remove ${other}`)
      world.configuration.voters = world.configuration.voters.filter((voter) => voter !== other)
    },
    requestLeave: async () => (did.push('leave'), world.drains.set(node, 'leave')),
    ignoreHolds: () => did.push('ignore holds'),
    clock,
    log: silentLog,
  } as never)
  onTestFinished(() => scaling.stop())
  const pass = async (seconds: number): Promise<void> => {
    for (let step = 0; step <= 2 * seconds; step += 1) {
      await nextTurn()
      clock.advance(500)
    }
  }
  const terminate = (): void => void scaling.leaveIfSurplus().then(() => did.push('stop'))
  const ask = (from: string) => handle.mock.calls[0][1]({ generation: 1, isEmpty: true }, { from })
  return { scaling, world, did, pass, terminate, ask }
}

describe('a pod that is told to stop', () => {
  it.each([
    ['a restart', scale(3)],
    ['a scale to zero', scale(0, 3)],
    ['a deleted StatefulSet', new OperatingError('not-found', 'gone')],
    ['a missing right', new OperatingError('denied', '403')],
    ['an API that stays down', new OperatingError('connection-failed', '503')],
  ])('stays a member after %s', async (_, size) => {
    const { did, pass, terminate } = makePod('q-2', { size })
    terminate()
    await pass(11)
    expect(did).toEqual(['stop'])
  })

  it('leaves after a scale-down, also if the API answers late, and runs until its removal is committed', async () => {
    const { world, did, pass, terminate } = makePod('q-2', { size: new OperatingError('connection-failed', '503') })
    terminate()
    await pass(5)
    world.size = scale(2, 3)
    await pass(100)
    expect(did).toEqual(['leave'])
    await pass(30)
    Object.assign(world, { isRemoving: true, configuration: { ...world.configuration, voters: ['q-0', 'q-1'] } })
    await pass(30)
    expect(did).toEqual(['leave', 'ignore holds'])
  })

  it('first makes a pod that stays a voter, if none is', async () => {
    const configuration = { voters: ['q-1'], votersOutgoing: [], learners: ['q-0'] }
    const { did, pass, terminate } = makePod('q-1', { size: scale(1, 2), configuration })
    terminate()
    await pass(0)
    expect(did.slice(0, 2)).toEqual(['promote q-0', 'leave'])
  })

  it('stops at once if it never became a member', async () => {
    const { did, pass, terminate } = makePod('q-3', { clusterId: null })
    terminate()
    await pass(0)
    expect(did).toEqual(['stop'])
  })
})

it('the leader removes only the pods that are both surplus and down', async () => {
  const configuration = { voters: ['q-0', 'q-1', 'q-3', 'q-4', 'q-5', 'vm'], votersOutgoing: [], learners: [] }
  const { scaling, did, pass } = makePod('q-0', { role: 'leader', configuration, dead: ['q-1', 'q-3', 'q-5', 'vm'] })
  scaling.start()
  await pass(10)
  expect(did).toEqual(['remove q-3', 'remove q-5'])
})

it('a pod without data withdraws the founders, and warns, while it cannot read the size', async () => {
  const { scaling, world, did, pass } = makePod('q-0', { clusterId: null, size: scale(1) })
  scaling.start()
  await pass(1)
  expect([did.at(-1), scaling.warnings]).toEqual(['founders q-0', []])
  world.size = new OperatingError('denied', 'answered 403')
  await pass(1)
  expect([did.at(-1), scaling.warnings]).toEqual(['founders null', [expect.stringMatching(/StatefulSet q.*403/)]])
})

it('a member admits only nodes that are named like its pods', async () => {
  const { did, ask } = makePod('q-0')
  for (const node of ['vm', 'q-', 'q-03', 'q-3x', 'q-peers-3']) await expect(ask(node)).rejects.toThrow('no pod')
  await ask('q-3')
  expect(did).toEqual(['add-learner q-3'])
})

it('a new cluster needs every pod, also one that is terminating', () => {
  expect([scale(1), scale(1, 3), scale(3, 1), scale(0, 1), scale(8)].map(foundersOf)).toEqual([
    ['q-0'],
    ['q-0', 'q-1', 'q-2'],
    ['q-0', 'q-1', 'q-2'],
    null,
    null,
  ])
  expect(['q-2', 'q-3', 'q-10', 'other-9'].map((node) => isSurplus(scale(3), node))).toEqual([false, true, true, false])
})

it.each([
  ['a new pod', true, { role: 'none' }, 'add'],
  ['a former member with its data', false, { role: 'none' }, 'add'],
  ['a member that was only just removed', true, { role: 'none', listedGeneration: 4 }, 'wait'],
  ['a voter that restarts', false, { role: 'voter', listedGeneration: 4 }, 'none'],
  ['a voter without its disk', true, { role: 'voter', listedGeneration: 4 }, 'remove'],
  ['a delayed request of a pod that has become a voter', true, { role: 'voter', listedGeneration: 5 }, 'none'],
  [
    'a pod that was killed while it left',
    false,
    { role: 'voter', listedGeneration: 4, drain: 'leave' },
    'cancel-leave',
  ],
  [
    'a voter with another directory that has no log yet',
    false,
    { role: 'voter', listedGeneration: 4, recorded: 'b' },
    'remove',
  ],
  ['a voter with its own directory', false, { role: 'voter', listedGeneration: 4, recorded: 'a' }, 'none'],
  ['a pod that an operator has drained', false, { role: 'voter', listedGeneration: 4, drain: 'drain' }, 'none'],
])('the admission of %s', (_, isEmpty, membership, step) => {
  expect(admissionStep({ node: 'q-1', generation: 5, directory: 'a', isEmpty }, membership)).toBe(step)
})

it.each([
  [{}, 'n1', 'such as q-0'],
  [{ serviceAccountDir: null }, 'q-0', 'needs cluster.serviceAccountDir'],
  [{ join: [] }, 'q-0', 'needs cluster.join'],
])('the configuration of a pod is checked: %j on %s', (change, id, message) => {
  const cluster = { statefulSet: 'q', serviceAccountDir: '/account', join: ['q-0.q-peers:6271'], ...change }
  expect(() => loadConfigObject({ cluster, node: { id } }, { needsSecret: false })).toThrow(message)
})
