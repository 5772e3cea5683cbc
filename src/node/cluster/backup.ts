/** Wires backups, which hold the replicated state and the blobs that it refers to. */
import path from 'node:path'
import { entryOf } from '../../config/sections/backup.ts'
import { backedUpBlobs, type TableReader } from '../../features/cluster/backup/backed-up-blobs.ts'
import { exportBackup, type ExportParts } from '../../features/cluster/backup/export.ts'
import { handleBackup } from '../../features/cluster/backup/handlers.ts'
import type { ScheduledBackups } from '../../features/cluster/backup/scheduled-backups.ts'
import { authorityKey, enrolmentState } from '../../features/cluster/enrolment/state.ts'
import type { Condition } from '../../features/observability/alerts/core/tracker.ts'
import { stateModules } from '../../features/state-modules.ts'
import type { Parts } from '../parts.ts'

export type Backups = {
  /** Call before any server starts, because a sandbox hides only a folder that exists. */
  start(): Promise<void>
  conditions(): Condition[]
}

const barrierMs = 30_000
const spareBytesMin = 2 ** 27

export function wireBackup(parts: Parts<'cluster' | 'consensus' | 'blobs' | 'operations'>): void {
  handleBackup(parts.operations, { cluster: parts.cluster, ...exportParts(parts) })
}

export function makeBackups(parts: Parts<'cluster' | 'consensus' | 'blobs'>): Backups {
  const { dir } = parts.config.backup
  let scheduled: ScheduledBackups | undefined
  return {
    async start() {
      if (dir !== null) scheduled = await startSchedule(parts, path.resolve(dir))
    },
    conditions() {
      const message = scheduled?.problem ?? null
      return message === null ? [] : [{ rule: 'backup_failed', subject: parts.node, message }]
    },
  }
}

async function startSchedule(parts: Parts<'cluster' | 'consensus' | 'blobs'>, dir: string): Promise<ScheduledBackups> {
  const { node, config, cluster, consensus, disk, stops, clock, log } = parts
  const { parseSchedule } = await import('../../features/cluster/backup/schedule.ts')
  const { BackupFolder } = await import('../../features/cluster/backup/backup-folder.ts')
  const { BackupMount } = await import('../../features/cluster/backup/backup-mount.ts')
  const scheduling = await import('../../features/cluster/backup/scheduled-backups.ts')
  const { freeBytes } = await import('../../cluster/storage/disk-space.ts')
  const schedule = parseSchedule(config.backup.schedule, clock.now())
  const mount = new BackupMount(dir, config.node.dataDir)
  // The node serves without its backups, and the first attempt raises the alert.
  await mount
    .require()
    .then(() => disk.files.mkdir(dir, { recursive: true, mode: 0o700 }))
    .catch((error: unknown) => log.error('backup-failed', { error }))
  const backups = new scheduling.ScheduledBackups({
    node,
    schedule,
    folder: new BackupFolder({
      dir,
      node,
      keep: config.backup.keep,
      spareBytes: Math.max(2 * config.consensus.reserveBytes, spareBytesMin),
      freeBytes,
      mayCreate: entryOf(config.node.dataDir, dir) !== null,
      mount,
    }),
    origin() {
      const { clusterId } = consensus.status()
      // During a rotation the first secret is the old one, so the backup follows its end.
      const [secretId = ''] = consensus.secrets.ids
      return clusterId === null ? null : { clusterId, secretId }
    },
    authority: () => cluster.module(enrolmentState).tables.authority.get(authorityKey)?.cert,
    barrier: () => cluster.barrier(barrierMs),
    export: (signal) => exportBackup(exportParts(parts), { isStale: false, signal }),
    clock,
    log,
  })
  stops.add('backups', () => backups.stop())
  return backups
}

function exportParts({ cluster, consensus, blobs }: Parts<'cluster' | 'consensus' | 'blobs'>): ExportParts {
  const read: TableReader = (name) => {
    const [moduleName, table = ''] = name.split('.')
    const module = stateModules.find((each) => each.name === moduleName)
    return (module && cluster.module(module).tables[table]?.entries()) ?? []
  }
  return { snapshots: consensus.snapshots, blobs: { store: blobs, list: () => backedUpBlobs(read) } }
}
