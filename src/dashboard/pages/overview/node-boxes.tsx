/** The nodes, their Raft roles, their broken links and the replicas that each one runs. */
import type { VNode } from 'preact'
import { Facts } from '../../components/layout.tsx'
import { Badge, Chip } from '../../components/status.tsx'
import { formatBytes, formatPercent, optional } from '../../core/format.ts'
import { isServing } from '../../core/health.ts'
import { memberState, replicaState } from '../../../model/shown-states.ts'
import type { Member, Server, Status } from '../../client/operations.ts'
import { link } from '../../client/router.ts'

const replicasShown = 8

export function NodeBoxes({ status, servers }: { status: Status; servers?: readonly Server[] }): VNode {
  return (
    <ul class="node-boxes">
      {status.members.map((member) => (
        <NodeBox key={member.id} member={member} links={status.links} servers={servers} />
      ))}
    </ul>
  )
}

function NodeBox({
  member,
  links,
  servers,
}: {
  member: Member
  links: Status['links']
  servers?: readonly Server[]
}): VNode {
  const { id, raft, status } = member
  const metrics = status === 'alive' ? member.metrics : {}
  const replicas = (servers ?? [])
    .flatMap(({ name, replicas }) =>
      replicas.filter(({ node }) => node === id).map((replica) => ({ ...replica, name })),
    )
    .sort((a, b) => Number(isServing(a)) - Number(isServing(b)))
  return (
    <li class={`${raft} ${memberState(member) === 'down' ? 'dead' : status}`} aria-label={`Node ${id}`}>
      <div class="card stack padded">
        <div class="row">
          <a class="name" href={link('nodes', id)}>
            {id}
          </a>
          <span class="tag role">{raft === 'none' ? 'not in Raft' : raft}</span>
          <small class="grow">{member.addresses.http}</small>
          <Badge state={memberState(member)} />
        </div>
        {links
          .filter(({ from, to }) => from === id || to === id)
          .map(({ message, relay }) => (
            <div key={message} class="row">
              <Badge state={relay === null ? 'disconnected' : 'relayed'} />
              <small>{message}</small>
            </div>
          ))}
        <Facts
          facts={{
            CPU: optional(metrics.cpu, formatPercent),
            Memory: optional(metrics.rssBytes, formatBytes),
            'In flight': optional(metrics.activeCalls),
          }}
        />
        <div class="chips">
          {replicas.slice(0, replicasShown).map((replica) => (
            <Chip
              key={replica.name}
              label={replica.name}
              state={replicaState(replica)}
              href={link('servers', replica.name)}
            />
          ))}
          {replicas.length > replicasShown && (
            <a class="chip" href={link('servers', '', { node: id })}>
              +{replicas.length - replicasShown} more
            </a>
          )}
          {servers && replicas.length === 0 && <small>No replicas</small>}
        </div>
      </div>
    </li>
  )
}
