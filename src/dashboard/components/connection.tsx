/** Tells the user when the page cannot be trusted to be current. */
import type { VNode } from 'preact'
import { formatTime } from '../core/format.ts'
import { quorumOf } from '../core/health.ts'
import type { Output, Status } from '../client/operations.ts'
import type { Query } from '../client/query.ts'
import { linkWith } from '../client/router.ts'
import { Notice } from './status.tsx'

/** The cluster's status or, for a role that may not read it, the node's readiness. */
type Heartbeat = Query<Status | Output<'node.ready'>>
type Connection = 'Connecting' | 'Live' | 'Disconnected' | 'Rate limited' | 'Not ready' | 'No quorum' | 'No leader'

export function connectionOf({ error, data }: Heartbeat): Connection {
  if (error) return error.code === 'rate-limited' ? 'Rate limited' : 'Disconnected'
  if (data === undefined) return 'Connecting'
  if (!('members' in data)) return data.ready ? 'Live' : 'Not ready'
  if (data.leader !== null) return 'Live'
  const { alive, needed } = quorumOf(data)
  return alive < needed ? 'No quorum' : 'No leader'
}

const linksMax = 3

/** Links to the current page on other nodes that accept work. */
export function linksToOtherNodes(status: Status | undefined): VNode[] {
  return (status?.members ?? [])
    .filter((member) => member.id !== status?.node && member.status === 'alive' && member.draining === 'no')
    .slice(0, linksMax)
    .map(({ id, addresses }) => (
      <a key={id} class="button" href={`${location.protocol}//${addresses.http}/${linkWith({})}`}>
        Open {id}
      </a>
    ))
}

type BannerProps = {
  heartbeat: Heartbeat
  /** The page itself says that there is no leader. */
  hasVerdict: boolean
}

export function ConnectionBanner({ heartbeat, hasVerdict }: BannerProps): VNode | null {
  const { error, data, updatedAt } = heartbeat
  const [status, readiness] = data && 'members' in data ? [data] : [undefined, data]
  if (error?.code === 'rate-limited')
    return (
      <Notice tone="warn">
        <strong>Updates are delayed:</strong> {error.message}
      </Notice>
    )
  if (error)
    return (
      <Notice tone="bad" actions={linksToOtherNodes(status)}>
        <strong>Disconnected.</strong> {error.message} {updatedAt && `Showing data from ${formatTime(updatedAt)}.`}{' '}
        Reconnecting…
      </Notice>
    )
  if (readiness?.ready === false)
    return (
      <Notice tone="bad">
        <strong>Not ready.</strong> Calls through this node may fail. If this lasts, tell an admin.
        <small class="block">{readiness.reasons.join('; ')}</small>
      </Notice>
    )
  const self = status?.members.find(({ id }) => id === status.node)
  if (self !== undefined && self.draining !== 'no' && status?.leader !== null)
    return (
      <Notice tone="warn" actions={linksToOtherNodes(status)}>
        <strong>This page is served by {self.id}, which is draining or drained.</strong> A drained node refuses calls
        and changes. Use another node, or undrain this one.
      </Notice>
    )
  if (hasVerdict || status?.leader !== null) return null
  const { alive, voters, needed } = quorumOf(status)
  return (
    <Notice tone="bad">
      <strong>{connectionOf(heartbeat)}.</strong> Node {status.node} sees {alive} of {voters} voters and needs {needed}.
      Until a leader is elected, changes and new sessions fail, and this page may be out of date.
      <small class="block">{status.waitingFor}</small>
    </Notice>
  )
}
