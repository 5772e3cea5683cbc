/** The volume card of a server's page. */
import type { VNode } from 'preact'
import type { VolumeView } from '../../../features/servers/volumes/operations.ts'
import { Card, Facts } from '../../components/layout.tsx'
import { Notice } from '../../components/status.tsx'
import { formatBytes, formatNumber, formatTime, optional } from '../../core/format.ts'

export function VolumeCard({ volume }: { volume: VolumeView }): VNode {
  const { bytes, bytesMax, entries, checkpointAt, problem } = volume
  return (
    <>
      {problem !== null && <Notice tone="warn">Writes are not being stored: {problem}</Notice>}
      <Card title="Volume" actions={bytesMax === null && <small>Kept, although the server no longer uses it</small>}>
        <div class="padded">
          <Facts
            facts={{
              Size: formatBytes(bytes),
              Limit: optional(bytesMax, formatBytes),
              'Files and directories': formatNumber(entries),
              'Last change stored': optional(checkpointAt, formatTime),
            }}
          />
        </div>
      </Card>
    </>
  )
}
