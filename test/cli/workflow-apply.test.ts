import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { expect, it, onTestFinished } from 'vitest'
import { FakeNode, runAgainst } from './fake-node.ts'

it('names the file of a warning if it applies several', async () => {
  const folder = mkdtempSync(path.join(tmpdir(), 'quorate-workflows-'))
  const node = new FakeNode()
  onTestFinished(() => node.close().then(() => rmSync(folder, { recursive: true })))
  const files = Object.entries({ a: [], b: ['line 2: unused'] }).map(([name, warnings]) => {
    node.answers.set(`PUT /v1/workflows/${name}`, { body: { name, version: 1, steps: [], warnings } })
    const file = path.join(folder, `${name}.yaml`)
    writeFileSync(file, `name: ${name}\nsteps: { one: { value: 1 } }\n`)
    return file
  })
  const { stderr } = await runAgainst(await node.open(), ['workflow', 'apply', ...files, '--yes', '--json'])
  expect(stderr).toContain(`warning: ${files[1]}: line 2: unused`)
})
