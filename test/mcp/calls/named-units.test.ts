import { setImmediate as settle } from 'node:timers/promises'
import { expect, it } from 'vitest'
import { Admission } from '../../../src/mcp/calls/admission.ts'
import { NamedUnits, unitVariables } from '../../../src/mcp/calls/named-units.ts'
import { defaultRoutingPolicy } from '../../../src/model/server/routing-policy.ts'
import { Random } from '../../../src/std/random.ts'

function makeNode(reserved = {}) {
  const node = { calls: [], hasLeftovers: false }
  const units = new NamedUnits({
    units: { gpu: ['a', 'b', 'c'] },
    reservedBy: (server) => reserved[server],
    hasLeftovers: () => node.hasLeftovers,
    onChange: () => admission.policiesChanged(),
  })
  const clock = { monotonic: () => 0, after: () => ({ cancel() {} }) }
  const admission = new Admission({
    node: 'n',
    policyOf: () => defaultRoutingPolicy,
    capacity: { gpu: 3 },
    units,
    clock,
  })
  const execute = admission.admit(({ server, params }) => {
    const { 'quorate/resources': { gpu: held } = {}, 'quorate/cudaDevices': numbers } =
      JSON.parse(params)['_meta'] ?? {}
    return new Promise((resolve) => node.calls.push({ server, held, numbers, end: () => resolve({ kind: 'result' }) }))
  })
  const callOf = (server, gpu, more) => ({
    server,
    method: 'tools/call',
    params: '{}',
    timeoutMs: null,
    resources: { gpu },
    ...more,
  })
  return Object.assign(node, {
    call: (...call) => execute(callOf(...call), {}, new AbortController().signal),
    reserve: (...call) => admission.reserve(callOf(...call), new AbortController().signal),
    held: () => node.calls.map(({ held }) => held?.join('')),
    end: (at = 0) => (node.calls.splice(at, 1)[0]?.end(), settle()),
    start(server) {
      const replica = { server, stopped: new AbortController(), held: [] }
      const granted = units.holdForReplica(server, reserved[server], replica.stopped.signal)
      void Promise.resolve(granted).then(({ gpu }) => (replica.held = gpu))
      return replica
    },
  })
}

it("lends a replica's units to its own calls, and the rest to other calls", async () => {
  const node = makeNode({ own: { gpu: 1 } })
  node.start('own')
  for (const server of ['own', 'own', 'other', 'other']) void node.call(server, 0.5)
  await settle()
  expect(node.held()).toEqual(['a', 'b', 'c'])
  await node.end()
  expect(node.held()).toEqual(['b', 'c', 'a'])
  expect((await node.call('other', 3)).error.message).toContain('replicas leave only 2')
  expect((await node.call('own', 2)).error.message).toContain('its replica reserves only 1')
})

it("tells a call the numbers that its GPUs have in its replica's process", async () => {
  const node = makeNode({ first: { gpu: 1 }, own: { gpu: 2 } })
  for (const server of ['first', 'own']) node.start(server)
  for (const server of ['own', 'own']) void node.call(server, 1)
  await settle()
  expect(node.calls).toMatchObject([
    { held: ['b'], numbers: [0] },
    { held: ['c'], numbers: [1] },
  ])
})

it('lets neither a waiting replica nor a large call starve', async () => {
  const node = makeNode({ own: { gpu: 1 } })
  for (const amount of [1, 1, 1, 2, 1]) void node.call('other', amount)
  const replica = node.start('own')
  await node.end()
  await node.end()
  expect([replica.held, node.held()]).toEqual([['a'], ['c']])
  await node.end()
  expect(node.held()).toEqual(['bc'])
})

it('tells each poll the units of its step, and drops units that a caller names', async () => {
  const node = makeNode()
  const contextOf = (step) => ({ context: { workflow: { run: 'r', step } } })
  for (const step of ['x', 'y']) await node.reserve('s', 1, contextOf(step))
  for (const step of ['y', 'x']) void node.call('s', 0, contextOf(step))
  void node.call('s', 0, { params: '{"_meta":{"quorate\\/resources":{"gpu":["a"]}}}' })
  expect(node.held()).toEqual(['b', 'a', undefined])
})

it('hands out nothing while a process of an earlier run survives', async () => {
  const node = Object.assign(makeNode({ own: { gpu: 1 } }), { hasLeftovers: true })
  expect(() => node.start('own')).toThrow('before the restart')
  expect((await node.call('other', 1)).kind).toBe('rejected')
})

it('names the variables of a process', () => {
  expect(unitVariables({ gpu: ['0', '1'], 'usb-port': ['x'] })).toEqual({
    QUORATE_RESOURCE_GPU: '0,1',
    CUDA_VISIBLE_DEVICES: '0,1',
    QUORATE_RESOURCE_USB_PORT: 'x',
  })
})

it.each([1, 2, 3, 4, 5])('never gives a unit to two holders (seed %i)', async (seed) => {
  const random = new Random(seed)
  const node = makeNode({ p: { gpu: 1 }, q: { gpu: 2 } })
  const replicas = new Map()
  let shared = 0
  for (let round = 0; round < 300; round++) {
    const server = ['p', 'q', 'other'][random.below(3)]
    const action = random.below(5)
    if (action < 2) void node.call(server, 1 + random.below(2))
    else if (action < 4 || server === 'other') await node.end(random.below(2))
    else if (!replicas.has(server)) replicas.set(server, node.start(server))
    else {
      replicas.get(server).stopped.abort()
      replicas.delete(server)
    }
    await settle()
    for (const holders of [node.calls, [...replicas.values()]]) {
      const held = holders.flatMap((each) => each.held)
      expect(held).toEqual([...new Set(held)])
    }
    for (const call of node.calls)
      for (const replica of replicas.values()) {
        const isShared = call.held.some((unit) => replica.held.includes(unit))
        expect(isShared && call.server !== replica.server).toBe(false)
        shared += Number(isShared)
      }
  }
  expect(shared).toBeGreaterThan(0)
})
