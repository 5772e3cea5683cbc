import type { Readable } from 'node:stream'
import { LineSplitter } from '../../src/process/child/line-splitter.ts'

/** Reads a protocol's lines. `node:readline` would also end a line at U+2028, which JSON leaves unescaped. */
export function onLines(stream: Readable, line: (text: string) => void): void {
  const splitter = new LineSplitter(Infinity, { line, tooLong: () => undefined })
  stream.on('data', (chunk: Buffer) => splitter.push(chunk))
}
