import { createInterface } from 'node:readline'
import { ReadStream } from 'node:tty'
import { OperatingError } from '../model/operating-error.ts'
import { argumentText } from './command.ts'
import { unlessInterrupted, type Terminal } from './printers/terminal.ts'

/** Reads a secret: one line without echo from a terminal, or else all of stdin without its final line break. */
export async function readSecret(terminal: Terminal, prompt: string): Promise<string> {
  const { stdin } = terminal
  if (!(stdin instanceof ReadStream)) return (await argumentText(terminal, '-')).replace(/\r?\n$/, '')
  // Without an output, readline edits the line in raw mode and echoes nothing.
  const lines = createInterface({ input: stdin, terminal: true, historySize: 0 })
  terminal.stderr.write(prompt)
  const line = new Promise<string>((resolve, reject) => {
    // A paste arrives at once. Keeping only its first line would store a wrong value.
    const pasted: string[] = []
    lines.on('line', (text) => {
      pasted.push(text)
      setImmediate(() => resolve([...pasted, ...(lines.line === '' ? [] : [lines.line])].join('\n')))
    })
    lines.once('close', () => reject(new OperatingError('cancelled', 'interrupted; nothing was changed')))
  })
  try {
    return await unlessInterrupted(terminal, line)
  } finally {
    lines.close()
    terminal.stderr.write('\n')
  }
}
