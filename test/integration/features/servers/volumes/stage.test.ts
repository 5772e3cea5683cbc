import { expect, it } from 'vitest'
import { storeVolumeChanges } from '../../../../../src/features/servers/volumes/stage.ts'

/**
 * The outcome of a call that has to wait for the read lease. The arguments say whether the user's volume is on another
 * node.
 */
function callAfterLease(before, after) {
  let isElsewhere = before
  const users = {
    claims: { mayAnswer: () => false, awaitReadLease: async () => ((isElsewhere = after), true) },
    isElsewhere: () => isElsewhere,
    call: (_server, _principal, _gated, run) => run(),
  }
  const policy = {
    volume: { per: 'principal' },
    tools: { add: { readOnly: true } },
    timeoutMs: 1000,
    timeoutMaxMs: 1000,
  }
  const replicas = { get: () => undefined, definition: () => undefined }
  const stage = storeVolumeChanges({ userVolumes: async () => users, replicas, policyOf: () => policy })
  const call = {
    server: 's',
    method: 'tools/call',
    params: '{"name":"add"}',
    timeoutMs: null,
    context: { principal: { id: 'key:ada' } },
  }
  return stage(async () => ({ kind: 'result' }))(call, {}, { aborted: false })
}

it("does not run a call whose node learns only afterwards that the user's volume has left it", async () => {
  expect(await callAfterLease(false, true)).toMatchObject({ kind: 'not-sent', error: { retry: 'elsewhere' } })
  expect(await callAfterLease(false, false)).toEqual({ kind: 'result' })
  expect(await callAfterLease(true, true)).toEqual({ kind: 'result' })
})
