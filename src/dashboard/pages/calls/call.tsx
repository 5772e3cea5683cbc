/** One recent call: its error, its attempts and its payloads. */
import type { VNode } from 'preact'
import { Card, Code, Facts, Page } from '../../components/layout.tsx'
import { Principal } from '../../components/principal.tsx'
import { Badge, Empty, Loaded } from '../../components/status.tsx'
import { Table } from '../../components/table.tsx'
import { formatDuration, formatTime, missing } from '../../core/format.ts'
import { parseJson } from '../../core/json.ts'
import type { OperationName, Output } from '../../client/operations.ts'
import { useQuery } from '../../client/query.ts'
import { link } from '../../client/router.ts'
import { may } from '../../client/session.ts'
import { titleOf } from './list.tsx'
import { routeText } from '../../../model/call-route.ts'

export type CallDetail = Output<'call.show'>

export function CallPage({ id }: { id: string }): VNode {
  // A busy node soon forgets the call, which must not empty the page.
  const query = useQuery('call.show', { id }, { everyMs: 3_600_000, keepIfMissing: true })
  const call = query.data
  const replay = call?.tool && call.target && may('tool.call') && (
    <a class="button" href={link('tools', call.target, { replay: call.id })}>
      Replay
    </a>
  )
  return (
    <Page title={call ? titleOf(call) : id} badge={call && <Badge state={call.outcome} />} actions={replay}>
      <Loaded query={query}>{(shown) => <CallCards call={shown} />}</Loaded>
    </Page>
  )
}

function linked(needs: OperationName, section: string, id: string | null): VNode | string | null {
  return id !== null && may(needs) ? <a href={link(section, id)}>{id}</a> : id
}

function CallCards({ call }: { call: CallDetail }): VNode {
  const { outcome, error, code, isRestricted, attempts } = call
  return (
    <>
      {outcome !== 'ok' && code !== null && isRestricted && <Card title="Error">{restricted}</Card>}
      {error !== null && (
        <Card title="Error">
          <div class="padded">
            <Code value={error} />
          </div>
        </Card>
      )}
      <Card title="Details">
        <div class="padded">
          <Facts
            facts={{
              Ended: formatTime(call.time),
              Duration: formatDuration(call.durationMs),
              Principal: <Principal id={call.principal} names={call.names} />,
              Client: call.client,
              Server: linked('server.show', 'servers', call.server || null),
              Method: call.method,
              'Received by': linked('cluster.status', 'nodes', call.node),
              Run: linked('run.show', 'runs', call.run),
              Step: call.step,
              Code: code,
              Call: <code>{call.id}</code>,
              Trace: call.traceId !== call.id && <code>{call.traceId}</code>,
            }}
          />
        </div>
      </Card>
      <Card title="Attempts">
        <Table
          rows={[...attempts.entries()]}
          keyOf={([index]) => index}
          empty={<Empty title="The call was not sent to a replica" />}
          columns={{
            Replica: ([, { replica }]) => replica,
            Route: ([, attempt]) => routeText(call.node, attempt),
            Outcome: ([, { outcome }]) => <Badge state={outcome} />,
            Error: ([, attempt]) => attempt.error ?? attempt.code ?? missing,
          }}
        />
      </Card>
      <Card title="Payloads">
        {isRestricted ? (
          restricted
        ) : call.arguments === null && call.result === null ? (
          <Empty title="Not recorded">
            Only the latest calls have masked arguments and results, and only with <code>calls.payloads: true</code>.
          </Empty>
        ) : (
          <div class="stack padded">
            <Code label="Arguments" value={payloadValue(call.arguments)} />
            <Code label="Result" value={payloadValue(call.result)} />
          </div>
        )}
      </Card>
    </>
  )
}

const restricted = <Empty title="Not permitted">For another principal's call, this needs the operate permission.</Empty>

/** A truncated or hidden payload stays text. */
export function payloadValue(payload: CallDetail['result']): unknown {
  try {
    return payload === null ? undefined : parseJson(payload.text)
  } catch {
    return payload?.text
  }
}
