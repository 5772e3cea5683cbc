import type { CallOptions } from '../../api/client/client.ts'
import { oneLine, writeStyled, type Terminal } from './terminal.ts'

/** Makes a long call, showing its progress on one line of stderr if that is a terminal. */
export function withProgress<Value>(
  terminal: Terminal,
  call: (options: CallOptions) => Promise<Value>,
): Promise<Value> {
  if (!showsProgress(terminal)) return call({ waitMs: 0 })
  return withProgressLine(terminal, (show) =>
    call({
      waitMs: 0,
      onProgress: ({ progress, total, message = '' }) =>
        show(total === undefined ? message : `[${progress}/${total}] ${message}`),
    }),
  )
}

/** Lets the work replace the text of that line, and clears it at the end. */
export async function withProgressLine<Value>(
  terminal: Terminal,
  work: (show: (text: string) => void) => Promise<Value>,
): Promise<Value> {
  const { stderr } = terminal
  const show = (text: string): void => {
    if (showsProgress(terminal)) writeStyled(stderr, `\r\u001B[K${oneLine(text).slice(0, (stderr.columns || 80) - 1)}`)
  }
  try {
    return await work(show)
  } finally {
    show('')
  }
}

const showsProgress = ({ stderr, env }: Terminal): boolean => stderr.isTTY === true && env['TERM'] !== 'dumb'
