import { expect, it } from 'vitest'
import { runtimeWarnings, satisfies } from '../../../../src/features/servers/packages/upload/runtimes.ts'

it.each([
  [
    '20.19.2',
    ['>=16.0.0', '>= 20', '^18 || ^20.1', '20.x', '18 - 20', '~20.19', '*', 'lts'],
    ['>=24', '>20', '^22', '<20'],
  ],
  ['3.11.2', ['>=3.8,<4.0', '>=3.8.0 <4', '~=3.10', '==3.11.*'], ['>=3.12', '>=3.9, <3.11', '~=3.10.1', '!=3.11']],
])('compares %s with ranges', (version, met, unmet) => {
  expect([...met, ...unmet].filter((range) => satisfies(version, range))).toEqual(met)
})

it('warns of a runtime that a bundle or its package.json needs', async () => {
  const versions = (program) => Promise.resolve(program === 'node' ? '20.19.2' : '3.11.2')
  const manifest = { compatibility: { runtimes: { python: '>=3.12' } } }
  expect(await runtimeWarnings(manifest, { engines: { node: '>=24' } }, versions)).toEqual([
    expect.stringContaining('needs Node.js >=24, and this node has 20.19.2'),
    expect.stringContaining('needs Python >=3.12'),
  ])
})
