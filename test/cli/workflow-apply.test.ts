import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { expect, it, onTestFinished } from 'vitest'
import { FakeNode, runAgainst } from './fake-node.ts'

/** Applies one file for each name, to which the node answers with these fields. Returns what the command says. */
async function apply(answers: Record<string, object>): Promise<string> {
  const folder = mkdtempSync(path.join(tmpdir(), 'quorate-workflows-'))
  const node = new FakeNode()
  onTestFinished(() => node.close().then(() => rmSync(folder, { recursive: true })))
  const files = Object.entries(answers).map(([name, fields]) => {
    node.answers.set(`PUT /v1/workflows/${name}`, { body: { name, version: 1, steps: [], warnings: [], ...fields } })
    const file = path.join(folder, `${name}.yaml`)
    writeFileSync(file, `name: ${name}\nsteps: { one: { value: 1 } }\n`)
    return file
  })
  return (await runAgainst(await node.open(), ['workflow', 'apply', ...files, '--yes', '--json'])).stderr
}

it('names the file of a warning if it applies several', async () => {
  expect(await apply({ a: {}, b: { warnings: ['line 2: unused'] } })).toMatch(/warning: \S+b\.yaml: line 2: unused/)
})

it.each([
  [false, /^the schedule fires at [^\n]+\n$/],
  [true, /^the schedule stays paused; to resume it: quorate workflow resume a\n$/],
])('says when a schedule fires, unless it is paused: %s', async (paused, said) => {
  expect(await apply({ a: { schedule: { paused, upcoming: [1000] } } })).toMatch(said)
})
