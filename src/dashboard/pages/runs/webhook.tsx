/** The webhook of a workflow: its address, its secret and its recent deliveries. */
import type { VNode } from 'preact'
import { useState } from 'preact/hooks'
import { senderChoosesSecret } from '../../../features/workflows/base/verification.ts'
import { useQuery } from '../../client/query.ts'
import { link } from '../../client/router.ts'
import { ActionButton, Field } from '../../components/forms.tsx'
import { Card, Facts } from '../../components/layout.tsx'
import { NewSecret } from '../../components/secret.tsx'
import { Badge, Empty, Loaded, Notice } from '../../components/status.tsx'
import { Table } from '../../components/table.tsx'
import { formatTime } from '../../core/format.ts'

export function WebhookCard({ name }: { name: string }): VNode {
  const query = useQuery('workflow.webhook', { name }, { events: /^workflow-/, everyMs: 5000 })
  const [secret, setSecret] = useState('')
  const isPaused = query.data?.paused
  const isSenders = senderChoosesSecret(query.data?.verify)
  const actions = query.data && (
    <>
      <ActionButton
        operation={isPaused ? 'workflow.resume' : 'workflow.pause'}
        input={() => ({ name, trigger: 'webhook' as const })}
        label={isPaused ? 'Resume webhook' : 'Pause webhook'}
        subject={`of ${name}`}
        done={isPaused ? 'Webhook resumed' : 'Webhook paused'}
      >
        A paused webhook refuses deliveries, and does not keep them for later.
      </ActionButton>
      <ActionButton
        operation="workflow.webhook-secret"
        input={(values) => ({ name, secret: values.secret || undefined })}
        label="Set secret"
        subject={`of ${name}`}
        done="Secret set"
        onDone={(result) => setSecret(isSenders ? '' : result.secret)}
      >
        <p>The previous secret stops working at once.</p>
        <Field
          label="The sender's secret"
          note={isSenders ? 'copy it from the sender' : 'leave it empty for a random one'}
        >
          <input name="secret" type="password" autocomplete="new-password" required={isSenders} />
        </Field>
      </ActionButton>
    </>
  )
  return (
    <>
      {secret && <NewSecret title="New secret of the webhook" secret={secret} onDismiss={() => setSecret('')} />}
      <Card title="Webhook" actions={actions}>
        <Loaded query={query}>
          {({ url, verify, runsAs, secretSetAt, deliveries, unreachable }) => (
            <>
              <div class="padded">
                <Facts
                  facts={{
                    URL: <code>{url}</code>,
                    Verify: verify,
                    'Runs as': runsAs,
                    'Secret set': secretSetAt && formatTime(secretSetAt),
                  }}
                />
              </div>
              {unreachable.length > 0 && (
                <Notice tone="warn">The deliveries of {unreachable.join(', ')} are missing.</Notice>
              )}
              <Table
                rows={deliveries}
                keyOf={(delivery) => String(deliveries.indexOf(delivery))}
                empty={<Empty title="No recent deliveries">A node forgets them when it restarts.</Empty>}
                columns={{
                  Time: ({ at }) => <span class="nowrap">{formatTime(at)}</span>,
                  Outcome: ({ outcome, status }) => <Badge state={outcome} tone={status < 300 ? 'good' : 'bad'} />,
                  Status: ({ status }) => status,
                  Delivery: ({ id }) => id,
                  'Run or reason': ({ run, reason }) => (run ? <a href={link('runs', run)}>{run}</a> : reason),
                }}
              />
            </>
          )}
        </Loaded>
      </Card>
    </>
  )
}
