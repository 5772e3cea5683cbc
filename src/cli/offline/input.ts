/**
 * Opens the files that an operator gives to a command. Only root may be able to read a backup or a secret, so they are
 * opened before the command acts as the node's user.
 */
import { existsSync, readlinkSync } from 'node:fs'
import { open, type FileHandle } from 'node:fs/promises'
import type { GivenSecret } from '../../features/cluster/backup/restore.ts'
import { OperatingError } from '../../model/operating-error.ts'
import { asOwner, resolveLinks } from './owner.ts'

/** Far more than any secret, and less than a backup that is given by mistake. */
export const secretBytesMax = 1_048_576

/** A link that another user has made is followed with that user's rights, or it could show them a file of root. */
export async function openInput(file: string, flags: string | number = 'r'): Promise<FileHandle> {
  if (process.geteuid?.() !== 0) return open(file, flags)
  const { real, linkOwners } = resolveLinks(file)
  const [linkOwner] = linkOwners
  if (linkOwner !== undefined) return asOwner(linkOwner, () => open(file, flags))
  const handle = await open(file, flags)
  const shown = `/proc/self/fd/${handle.fd}`
  // A pipe, such as /dev/stdin, has no path to compare.
  if (!existsSync(shown) || !(await handle.stat()).isFile() || readlinkSync(shown) === real) return handle
  await handle.close()
  throw new Error('it was replaced while it was being opened')
}

export async function readSecretFile(file: string): Promise<GivenSecret> {
  const bytes = await readInput(file, secretBytesMax).catch((cause: unknown) => {
    throw new OperatingError('bad-request', `cannot read --secret-file ${file}`, { cause })
  })
  return { file, secret: bytes.toString().trim() }
}

/** Fails with the errors of `node:fs`. */
export async function readInput(file: string, bytesMax: number): Promise<Buffer> {
  const handle = await openInput(file)
  try {
    if ((await handle.stat()).size > bytesMax) throw new RangeError(`larger than ${bytesMax} bytes`)
    return await handle.readFile()
  } finally {
    await handle.close()
  }
}
