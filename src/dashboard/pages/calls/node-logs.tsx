/** The recent log of a node, newest line first. */
import type { VNode } from 'preact'
import { Card } from '../../components/layout.tsx'
import { Empty, Loaded } from '../../components/status.tsx'
import { SearchFilter, SelectFilter } from '../../components/table.tsx'
import { formatTime } from '../../core/format.ts'
import type { Input } from '../../client/operations.ts'
import { useDebounced, useQuery } from '../../client/query.ts'
import { route } from '../../client/router.ts'
import { may } from '../../client/session.ts'

export function NodeLogs({ id }: { id: string }): VNode | null {
  const level = route.value.parameters.level as Input<'node.logs'>['level']
  const match = useDebounced(route.value.parameters.q ?? '')
  const query = useQuery('node.logs', { id, level, match, limit: 200 })
  if (!may('node.logs')) return null
  const filters = (
    <>
      <SearchFilter label="Filter lines" />
      <SelectFilter name="level" options={['info', 'warn', 'error']} />
    </>
  )
  return (
    <Card title="Log" actions={filters}>
      <Loaded query={query}>
        {({ lines }) =>
          lines.length === 0 ? (
            <Empty title="No such lines" />
          ) : (
            <div class="padded">
              <pre tabIndex={0}>
                {lines.toReversed().map((line, index) => (
                  <span key={index} class="block">
                    <span class="muted">
                      {formatTime(line.time)} {line.level}
                    </span>{' '}
                    {line.event} {JSON.stringify(line.fields)}
                  </span>
                ))}
              </pre>
            </div>
          )
        }
      </Loaded>
    </Card>
  )
}
