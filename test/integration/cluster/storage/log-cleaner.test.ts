import { expect, it } from 'vitest'
import { LogCleaner } from '../../../../src/cluster/storage/log-cleaner.ts'
import { indexOfKey } from '../../../../src/cluster/storage/log-record.ts'
import type { Records } from '../../../../src/cluster/storage/records.ts'

it('keys queued just as another deletion finishes are deleted too', async () => {
  for (let turns = 0; turns < 20; turns += 1) {
    const deleted: (number | undefined)[] = []
    const records: Pick<Records, 'batch'> = {
      batch: () => ({
        put: () => undefined,
        delete: (key) => void deleted.push(indexOfKey(key)),
        write: async () => undefined,
      }),
    }
    const cleaner = new LogCleaner(records as Records, (error) => expect(error).toBe(null))
    cleaner.deleteRange(1, 1)
    for (let turn = 0; turn < turns; turn += 1) await Promise.resolve()
    cleaner.deleteRange(2, 2)
    await new Promise((resume) => setImmediate(resume))
    expect(deleted, `after ${turns} turns`).toEqual([1, 2])
  }
})
