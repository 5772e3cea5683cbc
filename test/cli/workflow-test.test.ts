import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { describe, expect, it, onTestFinished } from 'vitest'
import { readDeclarations } from '../../src/cli/apply/declarations.ts'
import { Findings } from '../../src/cli/apply/findings.ts'
import { expectShown, guideExample, guideSteps } from '../guide-output.ts'
import { FakeNode, runAgainst } from './fake-node.ts'

const inRepository = (file) => path.resolve(import.meta.dirname, '../..', file)

/** The node has no answers, and must get no request. */
async function offline(...args) {
  const node = new FakeNode()
  onTestFinished(() => node.close())
  const result = await runAgainst(await node.open(), ['workflow', ...args])
  expect(node.seen).toEqual([])
  return result
}

function folderWith(files: Record<string, string | object>) {
  const folder = mkdtempSync(path.join(tmpdir(), 'quorate-workflow-test-'))
  onTestFinished(() => rmSync(folder, { recursive: true }))
  for (const [name, content] of Object.entries(files))
    writeFileSync(path.join(folder, name), typeof content === 'string' ? content : JSON.stringify(content))
  return folder
}

/** Both arguments are the members of a YAML map. */
function runOne(definition: string, test: string) {
  const files = { 'w.yaml': `{name: w, ${definition}}`, 't.yaml': `workflow: w.yaml\ntests:\n- {name: t, ${test}}` }
  return offline('test', folderWith(files))
}

describe('workflow test', () => {
  it.each([
    ['feed-to-chat', 7],
    ['invoices', 3],
    ['release-notes', 3],
    ['ticket-sync', 3],
  ])('passes the tests of the example %s', async (name, count) => {
    const result = await offline('test', inRepository(`examples/workflows/${name}.test.yaml`))
    expect(result, result.stdout).toMatchObject({ code: 0, stderr: `${count} passed, 0 failed\n` })
  })

  it('passes the tests in the manual', async () => {
    const write = inRepository('docs/workflows/write.md')
    const test = inRepository('docs/reference/workflows/test.md')
    const folder = folderWith({
      'report.yaml': guideExample(write, 'Write and run your first workflow', 'yaml'),
      'report.test.yaml': guideExample(test, 'Write a test', 'yaml'),
    })
    expect(JSON.parse((await offline('test', folder, '--json')).stdout)).toMatchObject({ ok: true, passed: 2 })
    const { stdout, stderr } = await offline('test', folder)
    expectShown(stdout + stderr, guideSteps(test, 'Write a test')[0].shown, [/\S*report\.test\.yaml/])
  })

  it.each([
    [
      'a sleep of a day',
      `steps: {a: {sleepMs: 1d}}, outputs: 'formatTime(now(), "%F")'`,
      'now: 2026-02-28, expect: {outputs: 2026-03-01}',
    ],
    [
      'polls with files',
      `steps: {a: {tool: t, until: output.done, arguments: {d: '\${{ step.dir }}'}, files: {out: [x]}}}, outputs: steps.a.files.x.bytes`,
      'results: {a: [{output: {done: false}}, {output: {done: true}, files: {x: {bytes: 7}}}]}, expect: {outputs: 7, calls: {a: 2}}',
    ],
    [
      'a signal with defaults',
      'steps: {a: {signal: {schema: {properties: {n: {default: 1}}}}}}, outputs: steps.a.output',
      'results: {a: {output: {m: 2}}}, expect: {outputs: {n: 1, m: 2}}',
    ],
    [
      'an approval whose prefill is not submitted',
      `steps: {a: {approval: {schema: {properties: {n: {}, m: {}}}, data: {n: '\${{ 1 + 1 }}'}}}}, outputs: steps.a.output.data`,
      'results: {a: {approved: true, data: {m: 3}}}, expect: {outputs: {m: 3}, calls: {a: [{data: {n: 2}}]}}',
    ],
    [
      'a late approval',
      'steps: {a: {approval: {}, timeoutMs: 1h}}',
      'results: {a: {approved: true, afterMs: 2h}}, expect: {error: {code: timeout, step: a}}',
    ],
    [
      'the timeout of a run',
      'timeoutMs: 7d, steps: {a: {signal: {}}}',
      'expect: {status: failed, error: run timed out}',
    ],
    [
      'an unknown outcome',
      'steps: {a: {tool: t}}',
      'results: {a: {unknown: gone}}, expect: {status: paused, steps: {a: unknown}}',
    ],
    [
      'a slow idempotent call',
      'steps: {a: {tool: t, timeoutMs: 1s, idempotent: true}}',
      'results: {a: [{afterMs: 2s}, {}]}, expect: {calls: {a: 2}}',
    ],
    [
      'a denied call',
      'steps: {a: {tool: t, retry: {}}}',
      'results: {a: {error: {code: denied, message: no}}}, expect: {status: failed, calls: {a: 1}}',
    ],
    [
      'a model with tools',
      'steps: {a: {model: {prompt: Hi, tools: [t]}}}, outputs: steps.a.output',
      'results: {a: [{calls: [{tool: t, arguments: {n: 1}}, {tool: u}]}, {text: Done}], a.call: {}}, expect: {outputs: Done, calls: {a.call: [{n: 1}], a: [{prompt: Hi}, {}]}}',
    ],
    [
      'a child that is retried and rolled back',
      'steps: {a: {workflow: c, inputs: {n: 1}, retry: {}}, b: {tool: t, arguments: steps.a.output}}',
      'results: {a: [{error: no}, {output: {m: 2}}], b: {error: no}, "a:compensate": {}}, expect: {status: compensated, calls: {a: [{n: 1}, {n: 1}], b: [{m: 2}]}}',
    ],
    [
      'a slow child',
      'steps: {a: {workflow: c, timeoutMs: 1m}}',
      'results: {a: {afterMs: 1h}}, expect: {error: timed out}',
    ],
    [
      'a cancellation',
      `steps: {a: {sleepMs: 1h}}, finally: {z: {tool: t, arguments: {s: '\${{ run.status }}'}}}`,
      'cancelAfterMs: 1m, results: {z: {}}, expect: {status: cancelled, calls: {z: [{s: cancelled}]}}',
    ],
    [
      'nested items',
      'steps: {a: {forEach: [1, 2], steps: {b: {forEach: [1, 2], tool: t}}, outputs: steps.b.output}}, outputs: steps.a.output',
      'results: {a.b: {output: 0}, "a[1].b": {output: 1}, "a[1].b[1]": {output: 2}}, expect: {outputs: [[0, 0], [1, 2]], calls: {"a.b[0]": 2}}',
    ],
  ])('runs %s', async (_, definition, test) => {
    const result = await runOne(definition, test)
    expect(result, result.stdout).toMatchObject({ code: 0, stderr: '1 passed, 0 failed\n' })
  })

  it.each([
    ['results: {}', 1, 'call 1 of step save has no result; add one under "results". Its arguments are {"n":1}'],
    ['results: {save: {}}', 1, 'step ok waits'],
    [
      'results: {save: {output: 9007199254740993}, ok: {approved: true}}, expect: {outputs: 9007199254740992}',
      1,
      'got 9007199254740993',
    ],
    [
      'results: {save: {output: {a: 1}}, ok: {approved: true}}, expect: {outputs: {}}',
      1,
      'outputs.a: expected nothing, got 1',
    ],
    ['results: {save: {}, ok: {approved: true}}, expect: {error: boom}', 1, 'error: expected "boom", got nothing'],
    ['results: {save: {}}, expect: {calls: {save: [{n: "1"}]}}', 1, 'calls.save[0].n: expected "1", got 1'],
    ['results: {save: {}}, expect: {calls: {save: []}}', 1, 'calls.save[0]: expected nothing'],
    ['results: {save: {}}, expect: {steps: {save: skipped}}', 1, 'steps.save: expected "skipped", got "succeeded"'],
    ['results: {save: [{}, {}], ok: {approved: true}}', 0, 'used only 1 of its 2 results'],
    ['expect: {calls: {sav: 0}}', 2, 'line 3: tests[0].expect.calls.sav: unknown step "sav"; did you mean "save"?'],
    ['expect: {calls: {"save:compensate": 0}}', 2, 'has no compensation'],
    ['expect: {calls: {"save[1]": 0}}', 2, 'has no items'],
    ['expct: {}', 2, 'did you mean "expect"?'],
    ['results: {save: {output: 1, error: no}}', 2, 'a result of this step has the keys'],
    ['results: {ok: {}}', 2, 'set "approved"'],
  ])('checks {%s}', async (test, code, message) => {
    const steps = '{save: {tool: t, arguments: {n: 1}, continueOnError: true}, ok: {approval: {}}}'
    const result = await runOne(`steps: ${steps}, outputs: steps.save.output`, test)
    expect(result.stdout + result.stderr).toContain(message)
    expect(result.code).toBe(code)
  })

  it.each([
    ['{}', 'error: boom', 0],
    ['{error: no}', 'error: boom', 1],
    ['{unknown: gone}', 'error: boom', 1],
    ['{error: no}', 'error: boom, status: compensation-failed', 0],
  ])('checks a compensation that gets %s by {%s}', async (undo, expected, code) => {
    const steps = 'steps: {a: {tool: t, compensate: {tool: u}}, b: {tool: t, dependsOn: a}}'
    const results = `results: {a: {}, b: {error: boom}, "a:compensate": ${undo}}`
    expect(await runOne(steps, `${results}, expect: {${expected}}`)).toMatchObject({ code })
  })

  it('checks the inputs beside a masked secret, and gives them their defaults', async () => {
    const inputs = '{required: [id], properties: {pin: {type: integer, writeOnly: true}, unit: {default: EUR}}}'
    const definition = `inputs: ${inputs}, steps: {a: {value: 1}}, outputs: inputs.unit`
    expect((await runOne(definition, 'inputs: {pin: "[redacted]"}')).stdout).toContain("required property 'id'")
    expect((await runOne(definition, 'inputs: {pin: "[redacted]", id: 1}, expect: {outputs: EUR}')).code).toBe(0)
  })

  it('warns of a result for an item that made no call', async () => {
    const result = await runOne('steps: {a: {forEach: [x, y], tool: t}}', 'results: {a: {}, "a[2]": {error: no}}')
    expect(result.stderr).toContain('a[2] made no call')
  })

  it('fails where it finds no test', async () => {
    expect(await offline('test', inRepository('examples/workflows/invoices.yaml'))).toMatchObject({ code: 2 })
  })
})

it('apply skips tests, but refuses files that hold nothing else', () => {
  const tests = { file: 't.yaml', text: 'workflow: w.yaml\ntests: []' }
  const findings = new Findings()
  expect(
    readDeclarations([tests, { file: 'w.yaml', text: 'name: w\nsteps: {a: {value: 1}}' }], {}, findings),
  ).toHaveLength(1)
  findings.throwIfAny()
  readDeclarations([tests], {}, findings)
  expect(() => findings.throwIfAny()).toThrow('only tests')
})

it('lint checks every workflow of every file, at its own line', async () => {
  const folder = folderWith({
    'a.yaml': 'name: a\nstep: {}',
    'export.yaml': 'mcpServers: {}\n---\nname: b\nsteps: {a: {tol: t}}\n---\nname: c\nsteps: {a: {value: 1}}',
    't.yaml': { workflow: 'a.yaml', tests: [] },
  })
  const { code, stderr } = await offline('lint', folder)
  expect(stderr).toMatch(
    /a.yaml: invalid workflow.*export.yaml: invalid workflow: line 4: .*workflow c is valid \(steps: 1\)\n$/s,
  )
  expect(code).toBe(2)
})
