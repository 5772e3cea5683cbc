/** The directories of volumes on a file system in memory. Nothing tracks changes, so every scan is a full one. */
import path from 'node:path'
import { spanBytes } from '../../src/features/servers/volumes/core/image.ts'
import type { VolumeDisk } from '../../src/features/servers/volumes/volume-disk.ts'
import { OperatingError } from '../../src/model/operating-error.ts'
import { through, type Access, type MemoryFileSystem } from './memory-files.ts'

export function memoryVolumes(system: MemoryFileSystem, access: Access, frozen: Set<number>): VolumeDisk {
  return {
    directoryAt: (root) => memoryDirectory(system, access, root),
    processesOf(pid) {
      let isReleased = false
      return {
        freeze: async () => {
          if (!isReleased) frozen.add(pid)
        },
        thaw: () => void frozen.delete(pid),
        release: () => void ((isReleased = true), frozen.delete(pid)),
        mappedInodes: () => new Set(),
        heldInodes: () => null,
      }
    },
    // A scripted server writes a file in one step, so none is ever open.
    openFilesOf: () => ({
      rewritten: async () => new Set(),
      closedAmong: (inodes) => inodes,
      countAsLogs: async () => undefined,
      noteOwnProcesses: () => undefined,
      hasLostProcess: () => false,
      release: () => undefined,
    }),
  }
}

/** A volume as its server uses it. */
export function volumeFiles(system: MemoryFileSystem, root: string) {
  return {
    /** Null if there is no such file. */
    read: (name: string): string | null => system.find(`${root}/${name}`)?.content.toString() ?? null,
    write: (name: string, data: string | Uint8Array) => void system.put(`${root}/${name}`, data),
    remove: (name: string) => system.remove(`${root}/${name}`),
    names: (): string[] =>
      [...system.walk(root)]
        .flatMap(([name, { kind }]) => (kind === 'file' ? [name] : []))
        .sort((a, b) => (a < b ? -1 : 1)),
  }
}

function memoryDirectory(system, { later }, root) {
  const exists = () => system.find(root)?.kind === 'directory'
  const entries = (isExcluded = () => false) => {
    const excluded = []
    return [...system.walk(root)].filter(([name]) => {
      if (excluded.some((parent) => name.startsWith(`${parent}/`))) return false
      return !(isExcluded(name) && excluded.push(name))
    })
  }
  const create = (at, entry, data) => {
    if (entry.kind === 'link') system.symlink(entry.target, at)
    else if (entry.kind === 'directory') system.mkdir(at, entry.mode)
    else system.put(at, data, entry.mode).mtimeMs = entry.mtimeMs
  }
  return {
    exists,
    track: () => null,
    async *read(file, bytes) {
      for (let offset = 0; offset < bytes; offset += spanBytes) {
        const inode = await later(() => system.find(`${root}/${file}`))
        const end = Math.min(bytes, offset + spanBytes)
        if (inode?.kind !== 'file' || inode.content.length < end) return
        yield inode.content.subarray(offset, end)
      }
    },
    async replace(list, contentOf) {
      await later(() => (system.remove(root), system.mkdir(root, 0o700)))
      for (const [name, entry] of list) {
        const parts = []
        if (entry.kind === 'file') for await (const part of contentOf(entry)) parts.push(Buffer.from(part))
        await later(() => create(`${root}/${name}`, entry, Buffer.concat(parts))).catch((cause) => {
          throw new OperatingError('storage-failed', `cannot write to ${root} (${cause.code})`, { cause })
        })
      }
    },
    ...through(later, {
      scan: ({ isExcluded } = {}) =>
        exists() ? entries(isExcluded).map(([name, inode]) => foundOf(name, inode)) : null,
      // Every write has a change time of its own, and none is 0.
      settle: () => 0n,
      copyFrom(home) {
        if (system.find(home)?.kind !== 'directory') return false
        for (const [name, inode] of system.walk(home)) create(`${root}/${name}`, foundOf(name, inode), inode.content)
        return system.names(home).length > 0
      },
      sync(isExcluded) {
        if (!exists()) return
        for (const [, inode] of entries(isExcluded)) system.sync(inode)
        for (const each of [root, path.dirname(root), path.dirname(path.dirname(root))]) system.sync(system.get(each))
      },
      remove: () => system.remove(root),
    }),
  }
}

function foundOf(name, { kind, mode, content, mtimeMs, ino, version }) {
  if (kind === 'directory') return { path: name, kind, mode, stamp: `d${mode}`, dataBytes: 0 }
  if (kind === 'link') return { path: name, kind, target: String(content), stamp: `l${content}`, dataBytes: 0 }
  const [bytes, stamp] = [content.length, `${ino}:${version}`]
  return {
    path: name,
    kind,
    mode,
    mtimeMs,
    bytes,
    dataBytes: bytes,
    inode: BigInt(ino),
    ctimeNs: BigInt(version),
    stamp,
  }
}
