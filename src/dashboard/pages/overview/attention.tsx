/** What waits for a person: approvals, failed runs, and servers that cannot recover by themselves. */
import type { VNode } from 'preact'
import { useState } from 'preact/hooks'
import type { Server } from '../../client/operations.ts'
import { useQuery } from '../../client/query.ts'
import { link } from '../../client/router.ts'
import { Card } from '../../components/layout.tsx'
import { Badge, RefreshFailure } from '../../components/status.tsx'
import { Table } from '../../components/table.tsx'
import { runConcerns, serverConcerns } from '../../core/attention.ts'
import { formatTime, optional } from '../../core/format.ts'

const rowsShown = 6
/** Each request scans all runs, so these follow no events. */
const options = { everyMs: 10_000 }

export function Attention({ servers = [] }: { servers?: readonly Server[] }): VNode {
  const waiting = useQuery('run.list', { attention: 'approval', limit: 100, consistency: 'stale' }, options)
  const failed = useQuery('run.list', { attention: 'failure', limit: 100, consistency: 'stale' }, options)
  const [isWhole, setWhole] = useState(false)
  const concerns = [
    ...runConcerns('approval', waiting.data?.runs ?? [], waiting.data?.next !== undefined),
    ...serverConcerns(servers),
    ...runConcerns('failure', failed.data?.runs ?? [], failed.data?.next !== undefined),
  ]
  const toggle = concerns.length > rowsShown && (
    <button type="button" class="link" onClick={() => setWhole(!isWhole)}>
      {isWhole ? 'Show fewer' : `Show all (${concerns.length})`}
    </button>
  )
  return (
    <>
      <RefreshFailure query={waiting.error ? waiting : failed} subject="runs" />
      {concerns.length > 0 && (
        <Card title="Needs attention" actions={toggle}>
          <Table
            rows={isWhole ? concerns : concerns.slice(0, rowsShown)}
            keyOf={({ target }) => link(...target)}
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
