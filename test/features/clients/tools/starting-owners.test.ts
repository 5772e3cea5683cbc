import { expect, it } from 'vitest'
import { awaitStartingOwners } from '../../../../src/features/clients/tools/starting-owners.ts'

it('waits for a server whose first replica is published while the node catches up', async () => {
  const [servers, defined, tools] = [new Map(), new Map(), new Set()]
  let polls = 0
  const ports = {
    catalog: () => ({ servers: new Map(servers) }),
    defined: () => defined,
    isStarting: () => true,
    async catchUp() {
      defined.set('new', { policy: { name: 'new', timeoutMs: 1000 } })
      servers.set('new', { tools: { find: (name) => (tools.has(name) ? {} : undefined) } })
    },
    hurry() {},
    clock: {
      monotonic: () => 0,
      after(_, fire) {
        if ((polls += 1) === 3) tools.add('new__tool')
        queueMicrotask(fire)
        return { cancel() {} }
      },
    },
  }
  await awaitStartingOwners(ports, {
    scope: { servers: new Map(), naming: 'always' },
    list: 'tools',
    name: 'new__tool',
  })
  expect(polls).toBe(3)
})
