import { expect, it } from 'vitest'
import { nextCommands } from '../../src/cli/printers/run-hints.ts'

const hints = (status, step) => nextCommands(null, { id: 'r', status, steps: { s: { key: 's', ...step } } })

it.each([
  ['signal', 'run signal r s --data JSON'],
  ['approval', 'run approve r s'],
])('a paused run that waits at its %s step must also be resumed', async (kind, command) => {
  expect(await hints('waiting', { kind, status: 'waiting' })).toEqual([command])
  expect(await hints('paused', { kind, status: 'waiting' })).toEqual(['run resume r', command])
})

it('a run that an unknown outcome has paused only needs the step resolved', async () => {
  expect(await hints('paused', { kind: 'tool', status: 'unknown' })).toEqual([
    'run resolve r s --outcome succeeded|failed|retry',
  ])
})

it('advises no retry if whoever started the run is gone', async () => {
  const after = (message) =>
    nextCommands(null, { id: 'r', status: 'failed', steps: {}, error: { code: 'denied', message } })
  expect(await after('key:ann may not use tools/call add')).toEqual(['run retry r'])
  expect(await after('the key that started this run is no longer valid: key:ann was revoked')).toEqual([])
  expect(await after('the person who started this run has been removed')).toEqual([])
})
