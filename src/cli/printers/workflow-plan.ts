/** Prints the plan of a workflow as a table or as a Mermaid diagram. */
import type { PlanView } from '../../features/workflows/api/schemas.ts'
import { printRows } from './printers.ts'
import { durationText } from './run-printers.ts'
import { say, type Terminal } from './terminal.ts'

export function printPlan(terminal: Terminal, { stages, steps, criticalPath, estimateMs }: PlanView): void {
  const withInner = (name: string): string[] =>
    steps[name]?.kind === 'block'
      ? [name, ...Object.keys(steps).filter((other) => other.startsWith(`${name}.`))]
      : [name]
  const rows = stages.flatMap((names, stage) =>
    names.flatMap(withInner).map((name) => ({ stage, name, ...steps[name] })),
  )
  printRows(terminal, rows, [
    { title: 'STAGE', text: (row) => String(row.stage + 1) },
    { title: 'STEP', text: (row) => row.name },
    { title: 'ACTION', text: (row) => row.tool ?? row.workflow ?? row.kind ?? '' },
    { title: 'DEPENDS ON', text: (row) => row.dependsOn?.join(', ') || (row.finally ? '(finally)' : '-') },
    { title: 'ESTIMATE', text: (row) => durationText(row.estimateMs) },
  ])
  const unknown = rows.filter((row) => row.estimateMs === null).length
  say(terminal, `critical path: ${criticalPath.join(' -> ')}`)
  say(
    terminal,
    `estimate: ${durationText(estimateMs)}${unknown > 0 ? ` (no observations for ${unknown} of ${rows.length} steps)` : ''}`,
  )
}

export function toMermaid({ steps, criticalPath }: PlanView): string {
  const entries = Object.entries(steps)
  // A step may be named like a Mermaid keyword, such as "end".
  const ids = new Map(entries.map(([name], index) => [name, `s${index}`]))
  const section = (isFinally: boolean): string[] =>
    entries
      .filter(([, step]) => step.finally === isFinally)
      .flatMap(([name, { dependsOn, within }]) => [
        `${ids.get(name)}["${name}"]`,
        ...(within !== undefined && dependsOn.length === 0 ? [`${ids.get(within)} -.-> ${ids.get(name)}`] : []),
        ...dependsOn.map((other) => `${ids.get(other)} --> ${ids.get(name)}`),
      ])
  const cleanup = section(true)
  return [
    'flowchart TD',
    ...section(false),
    ...(cleanup.length === 0 ? [] : ['subgraph finally', ...cleanup, 'end']),
    'classDef critical stroke-width:3px',
    `class ${criticalPath.map((name) => ids.get(name)).join(',')} critical\n`,
  ].join('\n  ')
}
