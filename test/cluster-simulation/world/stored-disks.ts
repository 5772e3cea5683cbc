/** The disks of a stopped simulated cluster as JSON, so that one release can write them and a later one start on them. */
import type { Cluster } from './cluster.ts'

export function saveDisks({ machines, time }: Cluster): string {
  for (const machine of machines) machine.kill()
  const disks = machines.map(({ log, snapshots, disk }) => ({
    log,
    snapshots: [...snapshots.whole],
    files: Array.from(disk.system.walk(''), ([name, { kind, mode, content }]) => ({
      name: `/${name}`,
      kind,
      mode,
      content: kind === 'directory' ? null : content,
    })),
  }))
  return JSON.stringify({ elapsed: time.elapsed, disks }, function (key, value) {
    return this[key] instanceof Uint8Array ? { base64: Buffer.from(this[key]).toString('base64') } : value
  })
}

/** Call before the cluster starts. */
export function loadDisks({ machines, time }: Cluster, stored: string): void {
  const { elapsed, disks } = JSON.parse(stored, (_, value) =>
    value?.base64 === undefined ? value : Buffer.from(value.base64, 'base64'),
  )
  time.elapsed = elapsed
  for (const [index, { log, snapshots, disk }] of machines.entries()) {
    Object.assign(log, disks[index].log)
    for (const [name, bytes] of disks[index].snapshots) snapshots.whole.set(name, bytes)
    for (const { name, kind, mode, content } of disks[index].files) {
      if (kind === 'directory') disk.system.mkdir(name, mode)
      else if (kind === 'file') disk.system.put(name, content, mode)
      else disk.system.symlink(String(content), name)
    }
    disk.system.syncAll()
  }
}
