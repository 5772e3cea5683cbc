/** What waits for a person: approvals, failed runs, and servers that cannot recover by themselves. */
import type { VNode } from 'preact'
import { useState } from 'preact/hooks'
import { useCluster } from '../../client/cluster.ts'
import type { Server } from '../../client/operations.ts'
import { useQuery } from '../../client/query.ts'
import { link } from '../../client/router.ts'
import { Card } from '../../components/layout.tsx'
import { Badge, RefreshFailure } from '../../components/status.tsx'
import { Table } from '../../components/table.tsx'
import { approvalConcerns, failureConcerns, serverConcerns } from '../../core/attention.ts'
import { formatTime, optional } from '../../core/format.ts'

const rowsShown = 6
/** Each request scans all runs, so these do not follow the events of runs. */
const options = { everyMs: 10_000 }

export function Attention({ servers = [] }: { servers?: readonly Server[] }): VNode {
  const waiting = useQuery('approval.list', { status: 'pending', limit: 100 }, { ...options, events: /^approval-/ })
  const failed = useQuery('run.list', { attention: 'failure', limit: 100, consistency: 'stale' }, options)
  const hasLeader = useCluster().status.data?.leader !== null
  const [isWhole, setWhole] = useState(false)
  const concerns = [
    ...approvalConcerns(waiting.data ?? { approvals: [] }),
    ...serverConcerns(servers),
    ...failureConcerns(failed.data ?? { runs: [] }),
  ]
  const toggle = concerns.length > rowsShown && (
    <button type="button" class="link" onClick={() => setWhole(!isWhole)}>
      {isWhole ? 'Show fewer' : `Show all (${concerns.length})`}
    </button>
  )
  return (
    <>
      {/* Without a leader the inbox cannot be read, and the shell already says so. */}
      {hasLeader && <RefreshFailure query={waiting} subject="approvals" />}
      <RefreshFailure query={failed} subject="runs" />
      {concerns.length > 0 && (
        <Card title="Needs attention" actions={toggle}>
          <Table
            rows={isWhole ? concerns : concerns.slice(0, rowsShown)}
            keyOf={({ subject, target }) => `${target[0]} ${subject}`}
            wraps
            numeric={['Since']}
            columns={{
              State: ({ state }) => <Badge state={state} />,
              Subject: ({ subject, target }) => (
                <a class="name" href={link(...target)}>
                  {subject}
                </a>
              ),
              Reason: ({ message }) => <span class="clamp">{message}</span>,
              Since: ({ since }) => optional(since, formatTime),
            }}
          />
        </Card>
      )}
    </>
  )
}
