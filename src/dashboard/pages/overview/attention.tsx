/** What needs a person: the cluster's problems with their next steps, then approvals, failed runs and other alerts. */
import type { VNode } from 'preact'
import { useState } from 'preact/hooks'
import type { Server, Status } from '../../client/operations.ts'
import { useQuery } from '../../client/query.ts'
import { link } from '../../client/router.ts'
import { Card } from '../../components/layout.tsx'
import { Badge, RefreshFailure } from '../../components/status.tsx'
import { WithCommands } from '../../components/with-commands.tsx'
import { Table } from '../../components/table.tsx'
import { allConcerns } from '../../core/attention.ts'
import { formatTime, optional } from '../../core/format.ts'

const rowsShown = 4
/** Each request scans all runs, so these do not follow the events of runs. */
const options = { everyMs: 10_000 }

export function Attention({ status, servers = [] }: { status: Status; servers?: readonly Server[] }): VNode {
  const waiting = useQuery('approval.list', { status: 'pending', limit: 100 }, { ...options, events: /^approval-/ })
  const failed = useQuery('run.list', { attention: 'failure', limit: 100, consistency: 'stale' }, options)
  const hasLeader = status.leader !== null
  const [isWhole, setWhole] = useState(false)
  const concerns = allConcerns({
    status,
    servers,
    approvals: waiting.data ?? { approvals: [] },
    failures: failed.data ?? { runs: [] },
  })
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
            keyOf={({ subject, target, message, advice }) => `${target[0]} ${subject} ${advice ?? message}`}
            wraps
            numeric={['Since']}
            columns={{
              State: ({ state }) => <Badge state={state} />,
              Subject: ({ subject, target }) => (
                <a class="name" href={link(...target)}>
                  {subject}
                </a>
              ),
              Reason: ({ message, advice, subject, target: [section] }) => (
                <>
                  {/* The cluster's own warnings have no page with their whole text, and a server's cause comes last. */}
                  <span class={subject === 'cluster' ? 'lines' : section === 'servers' ? 'wrap' : 'clamp'}>
                    {message}
                  </span>
                  {advice && (
                    <small class="block">
                      <WithCommands text={advice} />
                    </small>
                  )}
                </>
              ),
              Since: ({ since }) => optional(since, formatTime),
            }}
          />
        </Card>
      )}
    </>
  )
}
