import { expect, it } from 'vitest'
import {
  compareVersions,
  npmVersions,
  pythonVersions,
} from '../../../../src/features/servers/packages/changed-versions.ts'

it('lists the Python packages that were changed, added or removed, and no URL', () => {
  const fromGit = (digit: string) => `tool @ git+https://git.example.org/secret/tool@${digit.repeat(40)}\n`
  const before = pythonVersions(`anyio==4.1\nmcp==1.9.0\nsix==1.17\n${fromGit('a')}`)
  const after = pythonVersions(`anyio==4.1\nhttpx==1.0\nmcp==2.0.0\n${fromGit('b')}`)
  expect(compareVersions(before, after)).toEqual([
    { name: 'httpx', from: null, to: '1.0' },
    { name: 'mcp', from: '1.9.0', to: '2.0.0' },
    { name: 'six', from: '1.17', to: null },
    { name: 'tool', from: 'a'.repeat(12), to: 'b'.repeat(12) },
  ])
})

it('lists every version of an npm package, wherever it is installed', () => {
  const versionsOf = (packages: Record<string, string>) => {
    const entries = Object.entries(packages).map(([place, version]) => [`node_modules/${place}`, { version }])
    return npmVersions(JSON.stringify({ packages: { '': {}, ...Object.fromEntries(entries) } }))
  }
  const before = versionsOf({ '@a/b': '1.0.0', moved: '1.0.0' })
  const after = versionsOf({ '@a/b': '1.0.0', 'c/node_modules/@a/b': '2.0.0', 'c/node_modules/moved': '1.0.0' })
  expect(compareVersions(before, after)).toEqual([{ name: '@a/b', from: '1.0.0', to: '1.0.0 and 2.0.0' }])
})
