import { expect, it } from 'vitest'
import { connectHint } from '../../src/cli/client.ts'

it.each([
  ['http://127.0.0.1:1', true],
  ['https://[::1]:1', true],
  ['http://localhost:1', true],
  ['https://203.0.113.9:6270', false],
  ['https://mcp.example.org', false],
])('for %s, advises starting a node: %s', (url, isAdvised) => {
  expect(connectHint([url]).includes('start a node')).toBe(isAdvised)
})
