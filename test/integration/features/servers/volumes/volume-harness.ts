/** One volume on real directories and blob stores, with a manual clock. The test plays the server. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import fs from 'node:fs'
import path from 'node:path'
import { Readable } from 'node:stream'
import { onTestFinished, vi } from 'vitest'
import { NoteFile } from '../../../../../src/features/servers/volumes/copy-note.ts'
import { VolumeDirectory } from '../../../../../src/features/servers/volumes/directory.ts'
import { volumesState } from '../../../../../src/features/servers/volumes/state.ts'
import { exportVolume, importVolume } from '../../../../../src/features/servers/volumes/transfers.ts'
import { realVolumeDisk } from '../../../../../src/features/servers/volumes/volume-disk.ts'
import { Volume } from '../../../../../src/features/servers/volumes/volume.ts'
import { realFiles } from '../../../../../src/std/os/files.ts'
import { silentLog } from '../../../../../src/std/log/log.ts'
import { Random } from '../../../../../src/std/random.ts'
import { blobCluster } from '../../../../blobs/blob-cluster.ts'
import { memoryState } from '../../../../doubles/memory-state.ts'

export const MiB = 2 ** 20
export const result = { kind: 'result', result: '{}' }

export function setUp() {
  const cluster = blobCluster()
  const { handle: state, tables, raiseLevel } = memoryState(volumesState)
  const random = new Random(1)
  const warnings = []
  let epochs = 0

  /** The volume of a node that has just started, and has the server under a new epoch. */
  function boot(at = 0, dir = path.join(cluster.nodes[at].dataDir, 'volumes', `s${epochs}`)) {
    const { node, store: blobs } = cluster.nodes[at]
    const [directory, restart] = [new VolumeDirectory(dir), vi.fn<() => void>()]
    const ports = { clock: cluster.clock, random, log: { ...silentLog, warn: (event) => warnings.push(event) } }
    const server = {
      epoch: ++epochs,
      directory,
      dir,
      restart,
      file: (name) => path.join(dir, name),
      async attach(settings = {}, seed?, { becomesReady = true } = {}) {
        server.attached = await server.volume.attach(
          { bytesMax: 64 * MiB, ...settings },
          new AbortController().signal,
          seed && ((to) => to.copyFrom(seed)),
        )
        if (becomesReady) server.attached.processReady()
        return server
      },
      /** If `work` returns an outcome, the server has not answered, and `server.sent` is the call. */
      call: (work, timeoutMs = 60_000) =>
        server.volume.call({
          async run() {
            const sent = server.attached.callSent('write')
            const outcome = await work()
            if (outcome === undefined) sent.answered()
            else (server.sent = sent).abandoned(() => undefined)
            return outcome ?? result
          },
          tool: 'write',
          timeoutMs,
          cancelled: new AbortController().signal,
        }),
      write: (name, data) => server.call(() => fs.writeFileSync(server.file(name), data)),
      end: () => (server.attached.processEnded(), server.attached.detach()),
      /** Starts a real process as the server, and waits for its first output. */
      async spawn(command, ...args) {
        const child = spawn(command, args, { cwd: dir, detached: true, stdio: ['pipe', 'pipe', 'inherit'] })
        const { attached } = server
        attached.processStarted(child.pid)
        onTestFinished(async () => {
          attached.processEnded()
          if (child.exitCode !== null || child.signalCode !== null) return
          process.kill(-Number(child.pid), 'SIGKILL')
          await once(child, 'exit')
        })
        await once(child.stdout, 'data')
        return child
      },
    }
    async function claim() {
      const writer = await state.propose('claim', { name: 's', node, epoch: server.epoch })
      if (writer === 'fenced') throw new Error('the server is now placed on another node')
      return writer
    }
    const placement = { isNeeded: () => server.epoch !== null, restart, claim }
    const notes = new NoteFile(realFiles, dir)
    server.volume = new Volume({
      ...ports,
      ...placement,
      ...realVolumeDisk,
      name: 's',
      node,
      directory,
      notes,
      state,
      blobs,
    })
    return server
  }

  const start = (at = 0, settings = {}) => boot(at).attach(settings)
  const parts = { state, blobs: cluster.nodes[2].store, random }
  return {
    ...cluster,
    boot,
    start,
    state,
    raiseLevel,
    warnings,
    record: () => tables.volumes.get('s'),
    moved: async () => contentOf((await start(1)).dir),
    download: async () => exportVolume(parts, tables.volumes.get('s')),
    upload: (data, bytesMax = 64 * MiB) => {
      const pieces = [data.subarray(0, 1), data.subarray(1, 700), data.subarray(700)]
      return importVolume(parts, { name: 's', archive: Readable.from(pieces), bytesMax })
    },
  }
}

export function contentOf(dir, prefix = '') {
  const entries = fs.readdirSync(dir).flatMap((name) => {
    const at = path.join(dir, name)
    const stats = fs.lstatSync(at)
    const mode = (stats.mode & 0o7777).toString(8)
    if (stats.isSymbolicLink()) return [[prefix + name, `-> ${fs.readlinkSync(at)}`]]
    if (stats.isDirectory()) return [[`${prefix}${name}/`, mode], ...Object.entries(contentOf(at, `${prefix}${name}/`))]
    return stats.isFile() ? [[prefix + name, `${mode} ${fs.readFileSync(at, 'latin1')}`]] : []
  })
  return Object.fromEntries(entries)
}
