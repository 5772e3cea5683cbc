/** The disk of one simulated machine. It outlives the runs of its node, each of which gets a port from `mount`. */
import path from 'node:path'
import { volumeVariable } from '../../src/model/server/volume.ts'
import type { Disk } from '../../src/node/disk.ts'
import { memoryFiles, MemoryFileSystem, through, type Access } from './memory-files.ts'
import { memoryPackages, memoryRegistry, receiveUpload } from './memory-packages.ts'
import { memoryVolumes, volumeFiles } from './memory-volumes.ts'

export type MemoryDiskOptions = {
  /** Absolute. It exists from the start, as the log's store would have made it. */
  readonly dataDir: string
  /** For the times of files. */
  readonly now?: () => number
  /** Awaited before each asynchronous operation, so that a kill can fall between two of them. */
  readonly delay?: () => Promise<unknown> | undefined
  /** Awaited before a sync, in addition. */
  readonly syncDelay?: () => Promise<unknown> | undefined
  /** Where packages come from. The machines of a cluster share one. */
  readonly registry?: ReturnType<typeof memoryRegistry>
  /** Machines of different kinds need different builds of a package. */
  readonly kind?: () => string
}

export function memoryDisk({
  dataDir,
  now,
  delay,
  syncDelay,
  registry = memoryRegistry(),
  kind = () => 'x64',
}: MemoryDiskOptions) {
  const system = new MemoryFileSystem(now)
  const frozen = new Set<number>()
  let run = null
  const format = () => (system.mkdir(dataDir, 0o700), system.syncAll())
  format()
  return {
    /** For a test that reads, damages or fills the disk. */
    system,

    /** Ends the previous run, as `kill` does. */
    mount(): Disk {
      const own = (run = {})
      frozen.clear()
      const access: Access = {
        now(act) {
          if (run !== own) throw Object.assign(new Error('EIO: this run of the node has ended'), { code: 'EIO' })
          return act()
        },
        syncDelay,
        async later(act) {
          await delay?.()
          return run === own ? act() : new Promise(() => undefined)
        },
      }
      return {
        files: memoryFiles(system, access),
        openHistory: (folder) => openFrames(system, access, folder),
        volumes: async () => memoryVolumes(system, access, frozen),
        findStrayFiles: async ({ directory, since }) => {
          const entries = directory !== undefined && system.find(directory) ? [...system.walk(directory)] : []
          return entries.flatMap(([file, { kind, mtimeMs }]) =>
            kind === 'file' && mtimeMs > since ? `${directory}/${file}` : [],
          )
        },
        packages: async () => memoryPackages(system, access, { registry, kind }),
        receiveUpload,
      }
    },

    /** What a scripted program sees of the disk, given the `link` that it was started with. */
    viewOf(link) {
      const directory = link.env[volumeVariable]
      return {
        /** The version of its package, or the content of the file `release` in its upload. Null without a package. */
        release: link.package ? String(system.get(`${link.package.directory}/release`).content) : null,
        volume: directory === undefined ? null : volumeFiles(system, directory),
      }
    },

    /** While a checkpoint has frozen a process, its program must not write. */
    isFrozen: (pid: number) => frozen.has(pid),

    /** What the node has written stays. Whatever code of it still runs can no longer reach the disk. */
    kill: () => void (run = null),

    /** Unsynced changes are lost, except for each file or directory for which `survives` returns true. */
    powerCut(survives?: () => boolean) {
      run = null
      system.powerCut(survives)
    },

    wipe() {
      run = null
      system.wipe()
      format()
    },
  }
}

/** One file for each frame, none of them synced. */
function openFrames(system, { later }, folder) {
  const fileOf = (key) => path.join(folder, encodeURIComponent(key))
  const get = (key) => system.find(fileOf(key)) && JSON.parse(system.get(fileOf(key)).content)
  const keysIn = ({ gte, lt }) =>
    system
      .names(folder)
      .map(decodeURIComponent)
      .filter((key) => key >= gte && key < lt)
      .sort()
  return later(() => {
    system.mkdir(folder)
    for (const [name, { content }] of system.walk(folder)) if (content.length === 0) system.remove(`${folder}/${name}`)
    return {
      async *values(range) {
        yield* await later(() => keysIn(range).map(get))
      },
      ...through(later, {
        getMany: (keys) => keys.map(get),
        batch: (writes) => writes.forEach(({ key, value }) => system.put(fileOf(key), JSON.stringify(value))),
        clear: (range) => keysIn(range).forEach((key) => system.remove(fileOf(key))),
        close() {},
      }),
    }
  })
}
