import { mkdtempDisposableSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { expect, it } from 'vitest'
import { watchUpload } from '../../src/cli/commands/servers/server-watch.ts'
import { serverUpdate } from '../../src/features/servers/management/operations.ts'
import { serverUpload } from '../../src/features/servers/packages/upload/operations.ts'
import { OperatingError } from '../../src/model/operating-error.ts'

it('reports a failed attempt only if no newer save follows it', async () => {
  using folder = mkdtempDisposableSync(path.join(tmpdir(), 'watch-'))
  const save = (text: string) => writeFileSync(path.join(folder.path, 'main.mjs'), text)
  const interrupt = new AbortController()
  const errors: string[] = []
  const uploads = [
    () => ({ digest: 'a'.repeat(64), fingerprint: 'f', bytes: 1, files: 1, warnings: [] }),
    () => {
      save('third')
      throw new OperatingError('conflict', 'disturbed by a save')
    },
    () => {
      throw new OperatingError('too-large', 'too large')
    },
  ]
  const client = {
    async call(operation) {
      if (operation === serverUpload) return uploads.shift()()
      if (operation === serverUpdate) return { warnings: [] }
      return { version: 1, isServing: true, replicas: [], rollout: {}, definition: { command: 'node' } }
    },
    stream: () => [],
  }
  function write(text: string) {
    if (text.startsWith('watching')) save('second')
    if (!text.startsWith('error')) return
    errors.push(text)
    interrupt.abort()
  }
  const terminal = { stderr: { write }, env: {}, interrupted: interrupt.signal }
  const options = { upload: folder.path }
  save('first')
  await watchUpload({ terminal, client, options, name: 's', report: () => {} }, async () => ({ name: 's' }))
  expect(errors).toEqual(['error: too large; save a file to try again\n'])
})
