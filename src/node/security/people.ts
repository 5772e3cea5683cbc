/** Wires people, keys, invitations, and what the features hold for a person. */
import { holdingSources, unrecordedTables } from '../../features/holding-sources.ts'
import { confirmOnAllNodes } from '../../features/security/access/handlers.ts'
import { handleKeys, type KeyPorts } from '../../features/security/access/key-handlers.ts'
import { Holdings } from '../../features/security/holdings/holdings.ts'
import { handleInvitations, type InvitationPorts } from '../../features/security/invitations/handlers.ts'
import { PeopleDirectory } from '../../features/security/people/directory.ts'
import { handlePeople } from '../../features/security/people/handlers.ts'
import { Removals } from '../../features/security/people/removals.ts'
import { peopleState } from '../../features/security/people/state.ts'
import { lapsedFileWarnings } from '../../features/user-data-retention/lapsed-files.ts'
import { pauseTriggersOf, runsToUndo } from '../../features/workflows/holdings.ts'
import type { NodeId } from '../../model/ids.ts'
import type { HoldingPorts } from '../../state/holding-source.ts'
import type { NodeBase, Parts } from '../parts.ts'

type PeopleParts = Parts<
  | 'access'
  | 'cluster'
  | 'dataOwners'
  | 'fileInventory'
  | 'operations'
  | 'peers'
  | 'people'
  | 'policies'
  | 'revocations'
  | 'sessions'
>

export function makePeopleDirectory(
  parts: Pick<NodeBase, 'access' | 'cluster' | 'stops' | 'clock' | 'random' | 'log'>,
): PeopleDirectory {
  const { access, cluster, stops, clock, random, log } = parts
  const people = new PeopleDirectory({
    state: cluster.module(peopleState),
    policies: access.policies,
    clock,
    random,
    log,
  })
  stops.add('people', () => people.stop())
  return people
}

/** `chain` is the current certificate chain of the HTTP listener. */
export function wirePeople(parts: PeopleParts, chain: () => string | null): Holdings {
  const { config, access, cluster, operations, peers, clock, random } = parts
  const members = (): NodeId[] => cluster.state.members().map(({ node }) => node)
  const unrecorded = Object.keys(unrecordedTables)
  const held = holdingPorts(parts)
  const holdings = new Holdings({ sources: holdingSources, unrecorded, ports: held, access, operations })
  const removals = new Removals({
    policies: access.policies,
    holdings,
    owners: parts.dataOwners,
    runsToUndo: (id) => runsToUndo(held, id),
  })
  parts.revocations.onRevoked(() => removals.clearAll())
  parts.revocations.onRevoked(() => holdings.clearLeaks())
  const ports: KeyPorts = {
    access,
    holdings,
    keptKeys: parts.dataOwners,
    lapsedFileWarnings: (name, successor) => lapsedFileWarnings(parts.dataOwners, parts.fileInventory, name, successor),
    pauseTriggersOf: (id) => pauseTriggersOf(held, id),
    policiesDependingOn: async (id) => {
      const { current } = parts.policies.declared
      if (current.length === 0) return []
      const { dependsOnExactId } = await import('../../features/security/rules/core/condition-lint.ts')
      return current.filter((policy) => dependsOnExactId(policy, id)).map(({ name }) => name)
    },
    confirmEverywhere: () => confirmOnAllNodes(peers.rpc, members()),
    clock,
    random,
  }
  const nodeUrls = (): ReturnType<InvitationPorts['nodeUrls']> => {
    const { voting } = peers
    const voters = cluster.position?.configuration.voters ?? []
    // Only gossip has `node.voter`, and a node that has restarted has not heard of those that are off.
    const mayVote = (node: NodeId): boolean =>
      voting.hasHeardFrom(node) ? voting.mayVote(node) : voters.includes(node)
    const scheme = chain() === null ? 'http' : 'https'
    return [
      { addresses: peers.addresses, mayVote: config.node.voter },
      ...cluster.state
        .members()
        .flatMap(({ node, addresses }) => (node === parts.node ? [] : { addresses, mayVote: mayVote(node) })),
    ]
      .map((member) => ({ url: `${scheme}://${member.addresses.http}`, mayVote: member.mayVote }))
      .filter(({ url }) => URL.canParse(url))
  }
  handleKeys(operations, ports)
  const others = (): NodeId[] => members().filter((node) => node !== parts.node)
  handlePeople(operations, { ...ports, people: parts.people, removals, rpc: peers.rpc, others })
  const isPod = config.cluster.statefulSet !== null
  handleInvitations(operations, { ...ports, publicUrl: config.http.publicUrl, isPod, nodeUrls, chain })
  return holdings
}

const revokeTimeoutMs = 5000

function holdingPorts({ cluster, sessions }: PeopleParts): HoldingPorts {
  return {
    module: (module) => cluster.module(module),
    sessions,
    joinTokens: {
      all: () =>
        cluster.state.tokens().map(({ id, usedBy, isRevoked, expiresAt }) => ({
          id,
          usedBy,
          // A node that has used the token may repeat its join.
          isUsable: !isRevoked && expiresAt > cluster.state.logTime,
        })),
      revoke: (id) => cluster.propose({ kind: 'token-revoke', id }, revokeTimeoutMs),
    },
  }
}
