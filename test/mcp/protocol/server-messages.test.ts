import { expect, it } from 'vitest'
import { readServerMessages, serverBatchMessagesMax } from '../../../src/mcp/protocol/server-messages.ts'

it("a server's batch is read up to the limit, and a longer one is rejected whole", () => {
  const batch = (count: number): string => `[${Array.from({ length: count }, () => '{"method":"x"}').join(',')}]`
  expect(readServerMessages(batch(serverBatchMessagesMax))).toHaveLength(serverBatchMessagesMax)
  expect(readServerMessages(batch(serverBatchMessagesMax + 1))).toEqual([{ kind: 'rubbish' }])
})
