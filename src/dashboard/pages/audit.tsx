/** Searches and verifies the audit logs. */
import type { VNode } from 'preact'
import { useState } from 'preact/hooks'
import { Card, Code, Page } from '../components/layout.tsx'
import { Principal } from '../components/principal.tsx'
import { Badge, Empty, ErrorNotice, Loaded, Notice, toneOf, Unreachable } from '../components/status.tsx'
import { CursorPager, pageSize, SearchFilter, SelectFilter, Table } from '../components/table.tsx'
import { formatDuration, formatTime, missing, optional, plural } from '../core/format.ts'
import { call } from '../client/api.ts'
import type { Input, Output } from '../client/operations.ts'
import { useAction, useContains, useQuery } from '../client/query.ts'
import { route } from '../client/router.ts'
import { may } from '../client/session.ts'
import { shownOutcome } from '../../features/security/audit/shown-outcome.ts'
import { RangeFilter, useRange } from '../components/range-filter.tsx'

type AuditRecord = Output<'audit.list'>['records'][number]

export function AuditPage(): VNode {
  const { kind, outcome, after } = route.value.parameters as Input<'audit.list'>
  const patterns = { principal: useContains('principal'), action: useContains('action'), target: useContains('target') }
  const range = useRange()
  const query = useQuery(
    'audit.list',
    { ...patterns, ...range, kind, outcome, after, limit: pageSize },
    { everyMs: 10_000 },
  )
  const [verdicts, setVerdicts] = useState<Output<'audit.verify'> | null>(null)
  const [selected, setSelected] = useState<AuditRecord | null>(null)
  const action = useAction()
  const verify = async (): Promise<void> => {
    setVerdicts(null)
    setVerdicts(await call('audit.verify', {}))
  }
  const filters = (
    <>
      <SearchFilter name="principal" label="Principal" />
      <SearchFilter name="action" label="Action" />
      <SearchFilter name="target" label="Target" />
      <SelectFilter name="kind" options={['call', 'step', 'change', 'denial', 'policy', 'gap']} />
      <SelectFilter
        name="outcome"
        options={['ok', 'error', 'denied', 'rate-limited', 'cancelled', 'unknown', 'held']}
      />
      <RangeFilter />
    </>
  )
  const verifyButton = (
    <button type="button" aria-disabled={action.isBusy} onClick={() => action.run(verify)}>
      {action.isBusy ? 'Verifying…' : 'Verify logs'}
    </button>
  )
  return (
    <Page
      title="Audit"
      summary="Who called or changed what, merged from all nodes."
      actions={may('audit.verify') && verifyButton}
    >
      <ErrorNotice error={action.error} />
      {verdicts?.nodes.map(({ node, status, records, message }) => (
        <Notice key={node} tone={toneOf(status)}>
          <strong>
            {node}: {status}.
          </strong>{' '}
          {plural(records, 'record')} verified. {message}
        </Notice>
      ))}
      {verdicts?.lostLogs.map(({ node, message, removedAt }) => (
        <Notice key={`${node} ${removedAt}`} tone="warn">
          <strong>{node}:</strong> {message}.
        </Notice>
      ))}
      {query.data?.enabled === false && (
        <Notice tone="idle">
          Auditing is off on this node. Turn on authentication, or set <code>audit.enabled: true</code>.
        </Notice>
      )}
      <Unreachable nodes={query.data?.unreachable} />
      <Card title="Records" actions={filters}>
        <Loaded query={query}>
          {({ records, names }) => (
            <Table
              rows={records}
              keyOf={({ node, seq }) => `${node} ${seq}`}
              empty={<Empty title="No records found" />}
              numeric={['Duration']}
              columns={{
                Time: (record) => (
                  <button type="button" class="link" onClick={() => setSelected(record)}>
                    {formatTime(record.time)}
                  </button>
                ),
                Principal: ({ principal }) => <Principal id={principal} names={names} />,
                Action: (record) => <code>{record.action}</code>,
                Target: ({ target }) => <span class="clamp">{target ?? missing}</span>,
                Outcome: (record) => (
                  <>
                    <Badge state={shownOutcome(record)} /> <small>{record.code}</small>
                  </>
                ),
                Node: ({ node }) => node,
                Duration: ({ durationMs }) => optional(durationMs, formatDuration),
              }}
            />
          )}
        </Loaded>
        <CursorPager next={query.data?.next} />
      </Card>
      {selected && (
        <dialog ref={openModal} aria-label="Audit record" onClose={() => setSelected(null)}>
          <form method="dialog" class="stack padded">
            <h2>Audit record</h2>
            <Code value={selected} />
            <div class="row end">
              <button>Close</button>
            </div>
          </form>
        </dialog>
      )}
    </Page>
  )
}

function openModal(dialog: HTMLDialogElement | null): void {
  dialog?.showModal()
}
