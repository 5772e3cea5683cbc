/** The volume cards of a server's page. */
import type { VNode } from 'preact'
import type { UserVolumesView, VolumeView } from '../../../features/servers/volumes/operations.ts'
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

export function UserVolumesCard({ volumes }: { volumes: UserVolumesView }): VNode {
  const { users, bytes, bytesMax, totalBytesMax, checkpointAt, full, failing } = volumes
  return (
    <Card
      title="User volumes"
      actions={bytesMax === null && <small>Kept, although the server no longer uses them</small>}
    >
      <div class="padded">
        <Facts
          facts={{
            Users: formatNumber(users),
            Size: formatBytes(bytes),
            'Limit for all users': optional(totalBytesMax, formatBytes),
            'Limit for each': optional(bytesMax, formatBytes),
            Full: formatNumber(full),
            Failing: formatNumber(failing),
            'Last change stored': optional(checkpointAt, formatTime),
          }}
        />
      </div>
    </Card>
  )
}
