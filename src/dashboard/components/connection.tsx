/** Tells the user when the page cannot be trusted to be current. */
import type { VNode } from 'preact'
import { formatTime } from '../core/format.ts'
import { quorumOf } from '../core/health.ts'
import type { Status } from '../client/operations.ts'
import type { Query } from '../client/query.ts'
import { linkWith } from '../client/router.ts'
import { Notice } from './status.tsx'

export function connectionOf(
  heartbeat: Query<unknown>,
  status?: Status,
): 'Connecting' | 'Live' | 'Disconnected' | 'Rate limited' | 'No quorum' | 'No leader' {
  if (heartbeat.error) return heartbeat.error.code === 'rate-limited' ? 'Rate limited' : 'Disconnected'
  if (heartbeat.data === undefined) return 'Connecting'
  if (status?.leader !== null) return 'Live'
  const { alive, needed } = quorumOf(status)
  return alive < needed ? 'No quorum' : 'No leader'
}

type BannerProps = {
  heartbeat: Query<unknown>
  status?: Status
  /** The page itself says that there is no leader. */
  hasVerdict: boolean
}

export function ConnectionBanner({ heartbeat, status, hasVerdict }: BannerProps): VNode | null {
  const { error, updatedAt } = heartbeat
  if (error?.code === 'rate-limited')
    return (
      <Notice tone="warn">
        <strong>Updates are delayed:</strong> {error.message}
      </Notice>
    )
  if (error) {
    const others = status?.members.filter((member) => member.id !== status.node && member.status === 'alive') ?? []
    const links = others.slice(0, 3).map(({ id, addresses }) => (
      <a key={id} class="button" href={`${location.protocol}//${addresses.http}/${linkWith({})}`}>
        Open {id}
      </a>
    ))
    return (
      <Notice tone="bad" actions={links}>
        <strong>Disconnected.</strong> {error.message} {updatedAt && `Showing data from ${formatTime(updatedAt)}.`}{' '}
        Reconnecting…
      </Notice>
    )
  }
  if (hasVerdict || status?.leader !== null) return null
  const { alive, voters, needed } = quorumOf(status)
  return (
    <Notice tone="bad">
      <strong>{connectionOf(heartbeat, status)}.</strong> Node {status.node} sees {alive} of {voters} voters and needs{' '}
      {needed}. Until a leader is elected, changes and new sessions fail, and this page may be out of date.
      <small class="block">{status.waitingFor}</small>
    </Notice>
  )
}
