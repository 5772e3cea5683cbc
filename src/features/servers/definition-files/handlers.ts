/** Reads a server's file for a caller that cannot. The readers are loaded on first use. */
import type { OperationRegistry } from '../../../operations/registry.ts'
import { serverRead } from './operations.ts'

export function handleServerFiles(operations: OperationRegistry): void {
  operations.register(serverRead, async ({ file = 'the text', upload, inputs = {}, ...given }) => {
    const { readServerFile } = await import('../../../config/server-files/read.ts')
    const { name, entry, settings, notes, warnings } = readServerFile({
      ...given,
      file,
      isBundle: upload !== undefined,
      takesOnly: true,
      inputs: Object.entries(inputs).flatMap(([key, values]) => values.map((value) => [key, value] as const)),
      provided: [],
      platform: process.platform,
    })
    const whole = entry && { ...entry, ...(upload !== undefined && { package: { upload } }) }
    return { name, entry: whole, settings: [...settings], notes: [...notes], warnings: [...warnings] }
  })
}
