import { describe, expect, it } from 'vitest'
import { realClock } from '../../../../src/std/clock.ts'
import { asJsonText } from '../../../../src/std/json/json-text.ts'
import { Random } from '../../../../src/std/random.ts'
import type { NodeId, ServerName } from '../../../../src/model/ids.ts'
import { OperatingError } from '../../../../src/model/operating-error.ts'
import { silentLog } from '../../../../src/std/log/log.ts'
import { Publisher } from '../../../../src/features/servers/registry/publisher.ts'
import { decodeCommand, encodeCommand } from '../../../../src/features/cluster-state/command.ts'
import type { Command } from '../../../../src/features/cluster-state/command.ts'
import type { CommandResult } from '../../../../src/state/machine/result.ts'
import type { Member } from '../../../../src/model/cluster/member.ts'
import type { Replica } from '../../../../src/model/server/replica.ts'
import { ClusterState } from '../../../../src/features/cluster-state/state.ts'
import { waitFor } from '../../../wait.ts'

const member: Member = {
  node: 'n1' as NodeId,
  generation: 2,
  addresses: { http: 'h:1', peer: 'h:2', raft: 'h:3' },
  labels: {},
  version: '1',
  startedAt: 1,
}

function replica(server: string, status: Replica['status'] = 'ready'): Replica {
  return {
    node: member.node,
    generation: member.generation,
    server: server as ServerName,
    transport: 'stdio',
    status,
    reason: '',
    priority: 0,
    offer: null,
    isolation: 'shared',
    whenUnavailable: 'keep',
    groups: [],
  }
}

/** A publisher over a state whose changes trigger it, as in a node. Commands are encoded and decoded. */
function makePublisher(meet: (command: Command) => Promise<void> | void = () => undefined): {
  publisher: Publisher
  state: ClusterState
  proposed: string[]
} {
  const state = new ClusterState()
  const proposed: string[] = []
  const propose = async (command: Command): Promise<CommandResult> => {
    await Promise.resolve()
    proposed.push(command.kind)
    // An endless chain of promises would starve the test before it could detect the loop.
    if (proposed.length > 100) await new Promise(() => undefined)
    await meet(command)
    const result = state.apply({
      index: state.appliedIndex + 1,
      time: 1,
      command: decodeCommand(encodeCommand({ command, idempotencyKey: null })),
    })
    const { catalog, members } = state.takeChange()
    if (catalog || members) publisher.trigger()
    return result
  }
  const publisher = new Publisher({
    member,
    state,
    servers: {
      has: (server) => server !== 'removed',
      allowed: (_, offer) => ({ ...offer, tools: asJsonText('["seen"]') }),
    },
    propose,
    clock: realClock,
    random: new Random(1),
    log: silentLog,
  })
  return { publisher, state, proposed }
}

describe('the publisher', () => {
  it('is done when the process is registered, or full disks prevent that', async () => {
    let isFull = true
    const { publisher, state } = makePublisher(() => {
      if (isFull) throw new OperatingError('disk-full', 'no room')
    })
    expect(publisher.isDone).toBe(false)
    publisher.trigger()
    await waitFor('it to be refused', () => publisher.isDone)
    isFull = false
    publisher.trigger()
    await waitFor('it to be published', () => state.members().length === 1)
    expect(publisher.isDone).toBe(true)
    await publisher.stop(0)
  })

  it("reconciles the cluster's record of this node, and then proposes nothing more", async () => {
    const { publisher, state, proposed } = makePublisher()
    const other = { ...member, node: 'n0' as NodeId }
    const theirs = ['files', 'removed'].map((server) => ({ ...replica(server, 'failed'), node: other.node }))
    applyTo(state, [
      { kind: 'member-set', member: other },
      ...theirs.map((each): Command => ({ kind: 'replica-set', replica: each })),
    ])
    publisher.setReplica(replica('files'))
    publisher.setReplica(replica('sql', 'starting'))
    await expect.poll(() => proposed.length).toBe(3)
    publisher.setReplica(replica('sql'))
    await expect.poll(() => proposed.length).toBe(4)
    publisher.trigger()
    await settled()
    expect(proposed).toEqual(['member-set', 'replica-set', 'replica-set', 'replica-set'])
    expect(state.members()).toEqual([other, member])
    expect(new Set(state.replicas())).toEqual(new Set([...theirs, replica('files'), replica('sql')]))
  })

  it('tries again after a failure until the state agrees', async () => {
    let failures = 3
    const { publisher, state } = makePublisher(() => {
      if (failures-- > 0) throw new OperatingError('no-leader', 'propose: no leader')
    })
    publisher.setReplica(replica('files'))
    await expect.poll(() => state.replicas().length).toBe(1)
    await publisher.stop(100)
  })

  it("keeps an earlier generation's listings, filtered by the current rules, until the server lists again", async () => {
    const { publisher, state } = makePublisher()
    const text = asJsonText('["seen","denied"]')
    const offer = { initialize: text, tools: text, resources: text, resourceTemplates: text, prompts: text }
    const earlier = { ...member, generation: 1 }
    applyTo(state, [
      { kind: 'member-set', member: earlier },
      ...['files', 'removed'].map((server): Command => {
        return { kind: 'replica-set', replica: { ...replica(server), generation: 1, offer } }
      }),
    ])
    const shown = (): string[] =>
      state.replicas().map(({ server, status, offer: shownOffer }) => `${server} ${status} ${shownOffer?.tools}`)
    publisher.setReplica(replica('files', 'starting'))
    await expect.poll(shown).toEqual(['files starting ["seen"]'])
    publisher.setReplica({ ...replica('files', 'failed'), reason: 'x' })
    await expect.poll(shown).toEqual(['files failed ["seen"]'])
    publisher.setReplica({ ...replica('files'), offer })
    await expect.poll(shown).toEqual(['files ready ["seen","denied"]'])
  })

  it('publishes again what other nodes marked as down', async () => {
    const { publisher, state } = makePublisher()
    publisher.setReplica(replica('files'))
    await expect.poll(() => state.replicas().length).toBe(1)
    const { node, generation } = member
    applyTo(state, [{ kind: 'member-down', node, generation }])
    expect(state.replicas()[0]?.status).toBe('failed')
    publisher.trigger()
    await expect.poll(() => state.replicas()[0]?.status).toBe('ready')
  })

  it('marks this node as down when it stops, and proposes nothing afterwards', async () => {
    const { publisher, state, proposed } = makePublisher()
    publisher.setReplica(replica('files'))
    await expect.poll(() => state.replicas().length).toBe(1)
    await publisher.stop(100)
    expect(state.replicas()).toMatchObject([{ server: 'files', status: 'failed' }])
    const count = proposed.length
    publisher.setReplica(replica('files', 'failed'))
    expect(proposed).toHaveLength(count)
  })

  it('neither blocks other servers on a refused one, nor keeps proposing it', async () => {
    const { publisher, state, proposed } = makePublisher((command) => {
      if (command.kind === 'replica-set' && command.replica.server === 'big')
        throw new OperatingError('too-large', 'propose: the command is larger than a log entry may be')
    })
    publisher.setReplica(replica('big'))
    publisher.setReplica(replica('files'))
    publisher.setReplica(replica('sql'))
    await expect.poll(() => state.replicas().map((known) => known.server)).toEqual(['files', 'sql'])
    await settled()
    expect(proposed.length).toBeLessThan(10)
  })

  it("matches the log's encoding of a split character at the end of a reason", async () => {
    const { publisher, state, proposed } = makePublisher()
    publisher.setReplica({ ...replica('files', 'failed'), reason: `${'x'.repeat(499)}\u{1f4a5}` })
    await expect.poll(() => state.replicas().length).toBe(1)
    await settled()
    expect(proposed).toEqual(['member-set', 'replica-set'])
    publisher.trigger()
    await settled()
    expect(proposed).toHaveLength(2)
  })

  it('also marks replicas as down that are still being proposed when it stops', async () => {
    const arrived = Promise.withResolvers<void>()
    const gate = Promise.withResolvers<void>()
    const { publisher, state } = makePublisher((command) => {
      if (command.kind !== 'replica-set') return undefined
      arrived.resolve()
      return gate.promise
    })
    publisher.setReplica(replica('files'))
    await arrived.promise
    const stopped = publisher.stop(100)
    gate.resolve()
    await stopped
    expect(state.replicas()).toMatchObject([{ server: 'files', status: 'failed' }])
  })
})

/** Applies commands as if other nodes had proposed them. */
function applyTo(state: ClusterState, commands: readonly Command[]): void {
  for (const command of commands)
    state.apply({ index: state.appliedIndex + 1, time: 1, command: { command, idempotencyKey: null } })
}

/** Waits for all promises that can settle by themselves. */
function settled(): Promise<void> {
  return new Promise((resolve) => setImmediate(resolve))
}
