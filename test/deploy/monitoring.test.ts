/** The Prometheus rules and the Grafana dashboard, checked with `promtool` and against the reference of metrics. */
import { execFileSync } from 'node:child_process'
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { expect, it, onTestFinished } from 'vitest'
import { parse } from 'yaml'
import { alertSchema } from '../../src/features/observability/alerts/operations.ts'

const read = (file: string): string => readFileSync(path.join('examples/deploy', file), 'utf8')
const promtool = (...args: string[]): string =>
  execFileSync('promtool', args, { cwd: 'examples/deploy/prometheus', encoding: 'utf8', stdio: 'pipe' })

const { rules } = parse(read('prometheus/rules.yml')).groups[0]
const dashboard = JSON.parse(read('grafana/quorate.json'))
const targets = dashboard.panels.flatMap((panel) => panel.targets ?? [])
const variables = dashboard.templating.list.filter(({ type }) => type === 'query')
const queries = [
  ...targets,
  ...variables.map(({ query }) => ({ expr: query.replace(/^label_values\((.*), (\w+)\)$/, 'count by ($2) ($1)') })),
]

/** The labels of each series that a node serves. `npm run docs` generates the page from a running node. */
const series = new Map<string, string[]>([['up', []]])
const reference = readFileSync('docs/reference/metrics.md', 'utf8')
for (const [, name, type, labels] of reference.matchAll(/^\| `(\w+)` +\| (\w+) +\|([^|]*)\|/gm)) {
  const names = labels.match(/\w+/g) ?? []
  if (type === 'histogram') series.set(`${name}_bucket`, [...names, 'le'])
  else series.set(name, names)
}

it('passes the tests of the rules, in which every rule fires', () => {
  expect(promtool('check', 'config', '--syntax-only', 'prometheus.yml')).toContain('SUCCESS')
  expect(promtool('test', 'rules', 'rules.test.yml')).toContain('SUCCESS')
  const tested = read('prometheus/rules.test.yml').match(/(?<=alertname=")\w+/g)
  expect(new Set(tested)).toEqual(new Set(rules.map(({ alert }) => alert)))
})

it('relays only built-in alerts that exist', () => {
  const relayed = rules.flatMap(({ expr }) => /rule=~?"([^"]+)"/.exec(expr)?.[1].split('|') ?? [])
  expect(relayed).toContain('reload_failed')
  expect(alertSchema.shape.rule.options).toEqual(expect.arrayContaining(relayed))
})

it('has only queries in the dashboard that promtool parses', () => {
  const dir = mkdtempSync(path.join(tmpdir(), 'quorate-grafana-'))
  onTestFinished(() => rmSync(dir, { recursive: true }))
  const recorded = queries.map(({ expr }, index) => ({
    record: `q${index}`,
    expr: expr.replaceAll('$__rate_interval', '1m'),
  }))
  writeFileSync(path.join(dir, 'rules.yml'), JSON.stringify({ groups: [{ name: 'dashboard', rules: recorded }] }))
  expect(promtool('check', 'rules', path.join(dir, 'rules.yml'))).toContain(`${queries.length} rules found`)
})

it('uses only metrics and labels that a node serves', () => {
  const unknown = [...queries, ...rules].flatMap(({ expr, legendFormat = '' }) => {
    const metrics: string[] = expr.match(/\b(?:up\b|(?:quorate|process|nodejs)_\w+)|\w+(?=\{)/g) ?? [expr]
    const known = ['job', 'instance', ...metrics.flatMap((name) => series.get(name) ?? [])]
    const labels: string[] = `${expr} ${legendFormat}`.match(/\w+(?==~?")|(?<=by \([\w, ]*)\w+|(?<=\{\{)\w+/g) ?? []
    return [...metrics.filter((name) => !series.has(name)), ...labels.filter((name) => !known.includes(name))]
  })
  expect(unknown).toEqual([])
  expect(targets.filter(({ expr }) => !expr.includes('job="$job"'))).toEqual([])
})
