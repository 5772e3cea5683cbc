/** Admits uploads, and commits each one after a majority of the voters has stored it. */
import { randomUUID } from 'node:crypto'
import path from 'node:path'
import type { BlobStore } from '../../../../blobs/store.ts'
import { callerKeys } from '../../../../model/identity/caller.ts'
import { OperatingError } from '../../../../model/operating-error.ts'
import type { OperationRegistry } from '../../../../operations/registry.ts'
import type { ModuleHandle } from '../../../../state/module-handle.ts'
import type { Clock } from '../../../../std/clock.ts'
import type { Files } from '../../../../std/os/files.ts'
import type { RegistrationContext } from '../../registry/registration.ts'
import { uploadPrefix, type packagesState } from '../../registry/state/packages.ts'
import { serverUpload } from './operations.ts'
import type { receiveUpload } from './receive.ts'

type UploadParts = {
  readonly state: ModuleHandle<typeof packagesState>
  readonly blobs: Pick<BlobStore, 'write' | 'replicate' | 'pin'>
  readonly disk: { readonly files: Files; readonly receiveUpload: typeof receiveUpload }
  readonly dataDir: string
  /** Free disk space that an upload must leave. */
  readonly reserveBytes: number
  readonly registry: Pick<RegistrationContext, 'config' | 'remedyFor'>
  readonly clock: Clock
}

const concurrentMax = 4

export function handleUploads(operations: OperationRegistry, parts: UploadParts): void {
  const { state, blobs, registry, disk, clock, reserveBytes } = parts
  const remove = (at: string): Promise<void> =>
    disk.files.rm(at, { recursive: true, force: true }).catch(() => undefined)
  const folder = path.join(parts.dataDir, 'uploading')
  /** Removes what an earlier process left behind. */
  let cleaned: Promise<void> | undefined
  let running = 0

  operations.register(
    serverUpload,
    async ({ archive, program = [], install = false, include = [] }, { signal, timeoutMs, request }) => {
      if (registry.config.registry.allowCommands === false) {
        const needs = 'needs registry.allowCommands: sandboxed or true'
        throw new OperatingError(
          'denied',
          `this node refuses an upload: it ${needs}${registry.remedyFor?.(needs, []) ?? ''}`,
        )
      }
      await (cleaned ??= remove(folder))
      if (running >= concurrentMax)
        throw new OperatingError('overloaded', `this node is receiving ${concurrentMax} uploads; try again`, {
          retry: 'after',
        })
      const workspace = path.join(folder, randomUUID())
      running += 1
      let unpin: (() => void) | undefined
      try {
        const options = { workspace, programs: program, installs: install, include, reserveBytes, clock, signal }
        const { stored, contentHash, ...facts } = await disk.receiveUpload(archive, options, (packed) =>
          blobs.write(uploadPrefix, packed),
        )
        const upload = {
          digest: stored.key.slice(uploadPrefix.length),
          bytes: stored.bytes,
          fingerprint: contentHash,
        }
        unpin = blobs.pin([stored.key])
        await blobs.replicate(stored)
        await state.propose('addUploadBy', { ...upload, by: callerKeys.author(request) ?? '' }, { timeoutMs })
        return { ...upload, ...facts }
      } finally {
        unpin?.()
        await remove(workspace)
        running -= 1
      }
    },
  )
}
