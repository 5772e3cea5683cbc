import { readFile } from 'node:fs/promises'
import { createInterface } from 'node:readline'
import { ReadStream } from 'node:tty'
import { OperatingError } from '../model/operating-error.ts'
import { decodeText } from '../std/text/decode-text.ts'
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

/** The API key in the file of `--key-file`; `-` is stdin. */
export async function readKeyFile(terminal: Terminal, file: string): Promise<string> {
  const unreadable = (cause: unknown): never => {
    throw new OperatingError('bad-request', 'cannot read --key-file; it takes a path, or - for stdin', {
      cause: (cause as NodeJS.ErrnoException).code,
    })
  }
  const text = file === '-' ? await argumentText(terminal, '-') : await readFile(file).then(decodeText, unreadable)
  if (/^[!-~]+$/.test(text.trim())) return text.trim()
  throw new OperatingError('bad-request', '--key-file must hold one API key and nothing else')
}
