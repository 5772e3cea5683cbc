import { spawnSync } from 'node:child_process'
import { expect, it } from 'vitest'

it('answers a request that contains a Unicode line separator', () => {
  const input = `${JSON.stringify({ jsonrpc: '2.0', id: 'a\u2028b', method: 'ping' })}\n`
  const { stdout } = spawnSync(process.execPath, ['examples/servers/dice.ts'], { input, encoding: 'utf8' })
  expect(JSON.parse(stdout)).toEqual({ jsonrpc: '2.0', id: 'a\u2028b', result: {} })
})
