import { statfs } from 'node:fs/promises'

/** The disk space available to this process under the folder. */
export async function freeBytes(folder: string): Promise<number> {
  const { bavail, bsize } = await statfs(folder)
  return bavail * bsize
}
