import type { CallOptions } from '../../api/client/client.ts'
import { oneLine, writeStyled, type Terminal } from './terminal.ts'

/** Makes a long call, showing its progress on one line of stderr if that is a terminal. */
export async function withProgress<Value>(
  { stderr, env }: Terminal,
  call: (options: CallOptions) => Promise<Value>,
): Promise<Value> {
  if (stderr.isTTY !== true || env['TERM'] === 'dumb') return call({ waitMs: 0 })
  const show = (text: string): void =>
    writeStyled(stderr, `\r\u001B[K${oneLine(text).slice(0, (stderr.columns || 80) - 1)}`)
  try {
    return await call({
      waitMs: 0,
      onProgress: ({ progress, total, message = '' }) =>
        show(total === undefined ? message : `[${progress}/${total}] ${message}`),
    })
  } finally {
    show('')
  }
}
