/** Wires keys and invitations, and gathers from the features what belongs to a person. */
import { confirmOnAllNodes } from '../features/security/access/handlers.ts'
import { handleKeys, type Holdings, type KeyPorts } from '../features/security/access/key-handlers.ts'
import { authorizationState } from '../features/security/authorization-server/state.ts'
import { handleInvitations } from '../features/security/invitations/handlers.ts'
import { historyOf } from '../features/servers/registry/state/versions.ts'
import { workflowState } from '../features/workflows/state/module.ts'
import { credentialKey, nameOf } from '../model/caller.ts'
import type { NodeId } from '../model/ids.ts'
import type { Principal } from '../model/principal.ts'
import type { Parts } from './parts.ts'

type PeopleParts = Parts<'access' | 'cluster' | 'operations' | 'peers' | 'servers' | 'storedCredentials'>

/** `chain` is the current certificate chain of the HTTP listener. */
export function wirePeople(parts: PeopleParts, chain: () => string | null): void {
  const { config, access, cluster, operations, peers, clock, random } = parts
  const members = (): NodeId[] => cluster.state.members().map(({ node }) => node)
  const ports: KeyPorts = {
    access,
    heldByKey: (principal) => heldByKey(parts, principal),
    heldByName: (id) => heldByName(parts, id),
    confirmEverywhere: () => confirmOnAllNodes(peers.rpc, members()),
    clock,
    random,
  }
  const nodeUrls = (): string[] => {
    const addresses = new Set([peers, ...cluster.state.members()].map((member) => member.addresses.http))
    return [...addresses]
      .map((address) => `${chain() === null ? 'http' : 'https'}://${address}`)
      .filter((url) => URL.canParse(url))
  }
  handleKeys(operations, ports)
  handleInvitations(operations, { ...ports, publicUrl: config.http.publicUrl, nodeUrls, chain })
}

function heldByKey({ access, cluster, storedCredentials }: PeopleParts, principal: Principal): Holdings {
  const owner = credentialKey(principal)
  const { credentials, logins } = storedCredentials.personal.state.tables
  const accounts = [credentials, logins].flatMap((table) => table.keys({ prefix: `${owner}/` }))
  const grants = cluster.module(authorizationState).tables.grants.values()
  const invitations = access.policies.state.tables.invitations.values()
  return [
    { kind: 'files', text: 'any processes of its own, with their sandbox files' },
    ...holding(
      'accounts',
      'personal account',
      accounts.map((key) => key.slice(owner.length + 1)),
    ),
    ...holding(
      'grants',
      'client sign-in',
      grants.flatMap((each) => (each.owner === owner ? [each.client.name] : [])),
    ),
    ...holding(
      'invitations',
      'open invitation',
      invitations.flatMap(({ name, inviter, acceptedAt }) =>
        inviter.id === principal.id && acceptedAt === null ? [name] : [],
      ),
    ),
  ]
}

function heldByName({ cluster, servers, storedCredentials }: PeopleParts, id: string): Holdings {
  const { credentials } = storedCredentials.named.state.tables
  const registry = servers.registry.state.tables
  const { schedules, specs } = cluster.module(workflowState).tables
  const isAuthor = (server: string): boolean => historyOf(registry, server).some(({ by }) => by === id)
  return [
    ...holding(
      'credentials',
      'stored credential',
      credentials.keys().filter((name) => credentials.get(name)?.setBy === id),
    ),
    ...holding('servers', 'server definition', registry.registered.keys().filter(isAuthor)),
    ...holding(
      'schedules',
      'schedule',
      schedules.keys().filter((name) => nameOf(schedules.get(name)?.context) === id),
    ),
    ...holding(
      'runs',
      'run',
      specs.values().flatMap((spec) => (nameOf(spec.context) === id ? [spec.workflow] : [])),
    ),
  ]
}

const namesShownMax = 5

/** `names` has an entry for each thing, and may repeat. */
function holding(kind: Holdings[number]['kind'], noun: string, names: readonly string[]): Holdings {
  if (names.length === 0) return []
  const distinct = [...new Set(names)]
  const shown = [...distinct.slice(0, namesShownMax), ...(distinct.length > namesShownMax ? ['...'] : [])]
  return [{ kind, text: `${names.length} ${noun}${names.length === 1 ? '' : 's'} (${shown.join(', ')})` }]
}
