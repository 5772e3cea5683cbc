import { describe, expect, it } from 'vitest'
import type { Entry } from '../../../../src/cluster/raft/entry.ts'
import { EncodingBuffer, decodeEntry, encodeEntries } from '../../../../src/cluster/storage/entry-record.ts'
import type { ProposalId } from '../../../../src/model/ids.ts'

describe('an entry record', () => {
  const entries: readonly Entry[] = [
    {
      index: 7,
      term: 3,
      kind: 'command',
      id: 'n1.2.9' as ProposalId,
      time: 1_700_000_000_123,
      data: Uint8Array.of(1, 2, 3),
    },
    { index: 8, term: 3, kind: 'noop', id: 'ž' as ProposalId, time: 1_700_000_000_124, data: new Uint8Array() },
  ]

  /** The stored format. Any change needs a new format version. */
  const written = [
    '03fc000042c9fe67c46b41dbcf4f625b0908070605040302000000000000000300000000000000070000018bcfe5687b00000003000601006e312e322e39010203',
    '03fc00005a327731ffb8e6b3ac895223c46b41dbcf4f625b000000000000000300000000000000080000018bcfe5687c0000000000020000c5be',
  ]

  it('keeps its released encoding', () => {
    const records = encodeEntries(entries, Uint8Array.of(9, 8, 7, 6, 5, 4, 3, 2))
    expect(records.map((record) => Buffer.from(record).toString('hex'))).toEqual(written)
  })

  it('encodes identically into a reused buffer', () => {
    const buffer = new EncodingBuffer()
    const before = Uint8Array.of(9, 8, 7, 6, 5, 4, 3, 2)
    const longer = entries.map((entry) => ({ ...entry, term: 2 ** 40, data: new Uint8Array(100).fill(0xff) }))
    const [first] = encodeEntries(longer, new Uint8Array(8).fill(0xff), buffer)
    const records = encodeEntries(entries, before, buffer)
    expect(records.map((record) => Buffer.from(record).toString('hex'))).toEqual(written)
    expect(records[0]?.buffer).toBe(first?.buffer)
  })

  it('decodes to the entry', () => {
    const read = written.map((hex) => decodeEntry(new Uint8Array(Buffer.from(hex, 'hex'))))
    expect(read.map((record) => ('entry' in record ? record.entry : record))).toEqual(entries)
  })
})
