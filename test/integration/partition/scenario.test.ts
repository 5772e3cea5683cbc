import { readFileSync, readdirSync } from 'node:fs'
import path from 'node:path'
import { describe, expect, it } from 'vitest'
import { isMutant, mutants } from '../../../scripts/partition/mutants.ts'
import { parseLiveLine, parseScenario, stepsHelp, type Action } from '../../../scripts/partition/scenario.ts'
import { weakenings } from '../../../scripts/partition/types.ts'

const folder = path.resolve(import.meta.dirname, '../../../scripts/partition/scenarios')

/** One step in a scenario of five nodes. */
function step(text: string): Action | undefined {
  return parseScenario(`nodes 5\nat 1s ${text}\nend 60s`).steps[0]?.action
}

describe('a scenario', () => {
  it('has a description, nodes, timed steps, an end and expectations', () => {
    const text =
      '# The leader\n# is cut off.\nnodes 3\n\nat 8s heal # again\nat 2s isolate leader\nend 14s\nexpect gap <= 5s\nfails with stale-reads\n'
    expect(parseScenario(text)).toEqual({
      about: 'The leader is cut off.',
      nodes: 3,
      steps: [
        { line: 6, atMs: 2000, text: 'isolate leader', action: { verb: 'isolate', node: 'leader' } },
        { line: 5, atMs: 8000, text: 'heal', action: { verb: 'heal' } },
      ],
      joining: [],
      endMs: 14_000,
      expectations: [{ line: 8, text: 'gap <= 5s', subject: 'gap', comparison: '<=', value: 5000 }],
      failsWith: 'stale-reads',
    })
  })

  const ways = (from: string[], to: string[], isBothWays: boolean) => ({ from, to, isBothWays })
  it.each<[string, Action]>([
    ['isolate n3', { verb: 'isolate', node: 'n3' }],
    ['split n1 n2 | leader | others', { verb: 'split', sides: [['n1', 'n2'], ['leader'], ['others']] }],
    ['cut n1 -> n2', { verb: 'cut', ways: ways(['n1'], ['n2'], false) }],
    ['cut others - leader', { verb: 'cut', ways: ways(['others'], ['leader'], true) }],
    ['bridge n3', { verb: 'bridge', node: 'n3' }],
    ['ring', { verb: 'ring' }],
    ['flap n1 - n2 every 500ms for 5s', { verb: 'flap', ways: ways(['n1'], ['n2'], true), everyMs: 500, forMs: 5000 }],
    ['delay n1 - n2 200ms', { verb: 'delay', ways: ways(['n1'], ['n2'], true), delayMs: 200, jitterMs: 0 }],
    [
      'delay n1 n3 -> n2 1.5s +-100ms',
      { verb: 'delay', ways: ways(['n1', 'n3'], ['n2'], false), delayMs: 1500, jitterMs: 100 },
    ],
    ['loss n1 - others 20%', { verb: 'loss', ways: ways(['n1'], ['others'], true), loss: 0.2 }],
    ['bandwidth n1 - n2 64KiB/s', { verb: 'bandwidth', ways: ways(['n1'], ['n2'], true), bytesPerSecond: 65_536 }],
    ['pause follower2', { verb: 'pause', node: 'follower2' }],
    ['resume', { verb: 'resume', node: null }],
    ['kill leader', { verb: 'kill', node: 'leader' }],
    ['stop n1', { verb: 'stop', node: 'n1' }],
    ['restart n2', { verb: 'restart', node: 'n2' }],
    ['join n6', { verb: 'join', node: 'n6' }],
    ['leave n4', { verb: 'leave', node: 'n4' }],
    ['drain n4', { verb: 'drain', node: 'n4' }],
    ['wait', { verb: 'wait' }],
    ['undrain', { verb: 'undrain', node: null }],
    ['storm every 1s for 20s', { verb: 'storm', everyMs: 1000, forMs: 20_000 }],
  ])('knows the step "%s"', (text, action) => {
    expect(step(text)).toEqual(action)
  })

  it.each([
    ['gap <= 5s', 'gap', 5000],
    ['recovery <= 800ms', 'recovery', 800],
    ['availability >= 90%', 'availability', 0.9],
    ['leaders >= 2', 'leaders', 2],
    ['failed-calls <= 0', 'failed-calls', 0],
  ])('can expect "%s"', (text, subject, value) => {
    expect(parseScenario(`nodes 3\nend 5s\nexpect ${text}`).expectations[0]).toMatchObject({ subject, value })
  })

  it.each([
    ['at 1s fly n1', /^line 2: "fly" is not a step; use one of isolate, /],
    ['at 1s isolate', /^line 2: a node is missing/],
    ['at 1s isolate n1 n2', /^line 2: "n2" is not expected here/],
    ['at 1s isolate node1', /^line 2: "node1" is not a node/],
    ['at 1s isolate n9', /^line 2: there is no node n9 then/],
    ['at 1s isolate others', /^line 2: "others" is not a node/],
    ['at 1 isolate n1', /^line 2: "1" is not a value such as 500ms or 2s/],
    ['at 1m isolate n1', /^line 2: "1m" is not a value/],
    ['at 61s heal', /^line 2: the step comes after the end/],
    ['at 50s flap n1 - n2 every 1s for 11s', /^line 2: the step lasts beyond the end/],
    ['at 1s flap n1 - n2 every 10ms for 1s', /^line 2: the interval must be at least 50ms/],
    ['at 1s cut n1 n2', /^line 2: -> or - is missing/],
    ['at 1s cut n1 => n2', /^line 2: "=>" is neither -> nor -/],
    ['at 1s cut n1 - n1', /^line 2: n1 is named twice/],
    ['at 1s split n1 n2', /^line 2: a split has sides/],
    ['at 1s split n1 | n2 n1', /^line 2: n1 is named twice/],
    ['at 1s loss n1 - n2 120%', /^line 2: more than 100%/],
    ['at 1s loss n1 - n2 0.2', /^line 2: "0.2" is not a value such as 20%/],
    ['at 1s delay n1 - n2 1s 100ms', /^line 2: "100ms" is not a jitter such as \+-100ms/],
    ['at 1s bandwidth n1 - n2 64KiB', /^line 2: "64KiB" is not a value such as 64KiB\/s/],
    ['at 1s bandwidth n1 - n2 1constructor', /^line 2: "1constructor" is not a value/],
    ['at 1s join leader', /^line 2: "leader" cannot join/],
    ['at 1s join n2', /^line 2: n2 is already a member/],
    ['at 1s join n9', /^line 2: nodes that join take the next ids, from n6/],
    ['at 1s split n1 | n2', /^line 2: a split must name all 5 nodes/],
    ['at 1,5s heal', /^line 2: "1,5s" is not a value/],
    ['expect constructor <= 1', /^line 2: there is no figure/],
    ['nodes 3', /^line 2: this setting appears twice/],
    ['wait 5s', /^line 2: "wait" cannot start a line/],
    ['fails without stale-reads', /^line 2: "with" is expected, not "without"/],
    ['fails with', /^line 2: the name of a flaw is missing/],
    ['expect luck >= 1', /^line 2: there is no figure "luck"/],
    ['expect gap < 5s', /^line 2: "<" is neither <= nor >=/],
    ['expect gap <= 5', /^line 2: "5" is not a value/],
    ['expect leaders >= some', /^line 2: "some" is not a number from 0 to 1000/],
  ])('refuses "%s" and names the line', (text, message) => {
    expect(() => parseScenario(`nodes 5\n${text}\nend 60s`)).toThrow(message)
  })

  it.each([
    ['split n1,n2|others', 'split n1 n2 | others'],
    ['cut n1-n2', 'cut n1 - n2'],
    ['cut leader->others', 'cut leader -> others'],
  ])('reads "%s" as "%s"', (typed, spaced) => {
    expect(step(typed)).toEqual(step(spaced))
  })

  it.each(['\r\n', '\r'])('may end its lines with %j', (ending) => {
    const lines = ['# About', 'nodes 3 # few', 'at 1s ring', 'end 5s']
    expect(parseScenario(lines.join(ending))).toEqual(parseScenario(lines.join('\n')))
  })

  it('accepts the examples of the help and the guide', () => {
    const examples = stepsHelp
      .split('\n')
      .slice(1)
      .flatMap((line) =>
        line
          .trim()
          .replace(/ {2}.*/, '')
          .replaceAll(/[[\]]/g, '')
          .split(', '),
      )
    for (const text of examples) expect(parseLiveLine(1, text)?.action).toMatchObject({ verb: text.split(' ')[0] })
    const guide = readFileSync(path.join(import.meta.dirname, '../../../docs/internals/partition-scenarios.md'), 'utf8')
    expect(parseScenario(/```text\n(# [^`]*)/.exec(guide)?.[1] ?? '').steps).toHaveLength(4)
  })

  it('needs nodes and an end', () => {
    expect(() => parseScenario('end 5s')).toThrow('line 1: nodes is missing')
    expect(() => parseScenario('nodes 3')).toThrow('line 1: end is missing')
    expect(() => parseScenario('nodes 8\nend 5s')).toThrow('line 1: "8" is not a number from 3 to 7')
    expect(() => parseScenario('nodes 3\nend 1000s')).toThrow('end is later than 600s')
  })

  const files = readdirSync(folder)
  it('exists at least fourteen times, each with a description and a way to fail', () => {
    expect(files.length).toBeGreaterThanOrEqual(14)
    for (const file of files) {
      const scenario = parseScenario(readFileSync(path.join(folder, file), 'utf8'))
      expect(scenario.about.length, file).toBeGreaterThan(20)
      expect(scenario.steps.length, file).toBeGreaterThan(0)
      const { failsWith } = scenario
      expect(failsWith !== null && (isMutant(failsWith) || failsWith in weakenings), `${file}: ${failsWith}`).toBe(true)
    }
  })
})

it('matches the source exactly once with every mutant', () => {
  const stale = mutants.filter(
    ({ file, search }) =>
      readFileSync(path.join(import.meta.dirname, '../../../src', file), 'utf8').split(search).length !== 2,
  )
  expect(stale).toEqual([])
})
