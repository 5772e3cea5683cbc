import * as fc from 'fast-check'
import { describe, expect, it } from 'vitest'
import { LineSplitter } from '../../../src/process/child/line-splitter.ts'

const bytesMax = 12

function split(chunks: readonly Uint8Array[]): { lines: string[]; cut: string[] } {
  const output = { lines: [] as string[], cut: [] as string[] }
  const splitter = new LineSplitter(bytesMax, {
    line: (text) => output.lines.push(text),
    tooLong: (beginning) => output.cut.push(beginning),
  })
  for (const chunk of chunks) splitter.push(Buffer.from(chunk))
  splitter.finish()
  return output
}

describe('a stream of lines', () => {
  it('is split into the same lines however it is chunked', async () => {
    // Single-byte and multi-byte characters, lines from empty to over the limit, and both line endings.
    const line = fc.string({ unit: fc.constantFrom('a', 'b', 'ä', '\u{1F600}'), maxLength: 16 })
    const text = fc.array(fc.tuple(line, fc.constantFrom('\n', '\r\n')), { maxLength: 12 })
    await fc.assert(
      fc.property(text, fc.array(fc.nat(200), { maxLength: 12 }), (lines, cuts) => {
        const bytes = Buffer.from(lines.flat().join(''))
        const at = [0, ...cuts.map((cut) => cut % (bytes.length + 1)).sort((a, b) => a - b), bytes.length]
        const chunks = at.slice(1).map((end, index) => bytes.subarray(at[index], end))
        const whole = lines.map(([each, end]) => (end === '\n' ? each : `${each}\r`))
        const fits = (each: string): boolean => Buffer.byteLength(each) <= bytesMax
        const output = split(chunks)
        expect(output.lines).toEqual(
          whole.filter((each) => fits(each) && each !== '').map((each) => each.replace(/\r$/, '')),
        )
        expect(output.cut).toEqual(
          whole.filter((each) => !fits(each)).map((each) => Buffer.from(each).subarray(0, bytesMax).toString()),
        )
      }),
    )
  })

  it('yields a final line without a terminator', () => {
    expect(split([Buffer.from('one\ntw'), Buffer.from('o')]).lines).toEqual(['one', 'two'])
  })
})
