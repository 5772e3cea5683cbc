/** Prints the versions of a server, and the plan of an update. */
import type { serverHistory, ToolChangeView, UpdatePlan } from '../../features/servers/rollout/operations.ts'
import type { View } from '../../operations/operation.ts'
import { printPairs, printRows, timeText } from './printers.ts'
import { oneLine, say, type Terminal } from './terminal.ts'
import { toolChangeLines } from '../../features/servers/tool-history/text.ts'

export function printHistory(terminal: Terminal, { versions }: View<typeof serverHistory.output>): void {
  printRows(terminal, versions, [
    { title: 'VERSION', text: ({ version }) => String(version) },
    { title: 'STATUS', text: ({ status }) => status },
    { title: 'CURRENT', text: ({ current }) => (current ? 'yes' : '-') },
    { title: 'AT', text: ({ at }) => (at === null ? '-' : timeText(at)) },
    { title: 'BY', text: ({ by }) => by ?? '-' },
    { title: 'CHANGED', text: ({ changed }) => changed.join(' ') || '-', max: 40 },
    { title: 'REASON', text: ({ reason }) => reason || '-', max: 100 },
    ...(versions.some((each) => each.package) ? [{ title: 'PACKAGE', text: packageText }] : []),
  ])
}

export function sayToolChange(
  terminal: Terminal,
  server: string,
  change: ToolChangeView,
  names: View<typeof serverHistory.output>['names'],
): void {
  const { version, isUpdate, at } = change
  const cause = isUpdate ? `with version ${version}` : `without an update, under version ${version}`
  say(terminal, `the tools of server ${server} changed ${cause}, at ${timeText(at)}:`)
  for (const line of toolChangeLines(change, names)) say(terminal, `  ${oneLine(line)}`)
}

function packageText({ package: stored }: View<typeof serverHistory.output>['versions'][number]): string {
  if (!stored) return '-'
  if (stored.dependencies)
    return `upload ${stored.digest.slice(0, 12)}, dependencies ${stored.dependencies.digest.slice(0, 12)}`
  return stored.name === null ? `upload ${stored.digest.slice(0, 12)}` : `${stored.name} ${stored.version}`
}

export function printPlan(terminal: Terminal, plan: UpdatePlan): void {
  const valueText = (value: unknown): string => (value === null ? '(unset)' : JSON.stringify(value))
  printPairs(terminal, [
    ...plan.changes.map(
      ({ key, from, to }) => [oneLine(`change.${key}`), `${valueText(from)} -> ${valueText(to)}`] as const,
    ),
    ['strategy', plan.strategy],
    ...(['start', 'replace', 'stop'] as const)
      .filter((action) => plan[action].length > 0)
      .map((action) => [action, plan[action].join(' ')] as const),
    ...(plan.users ? [['users', String(plan.users)] as const] : []),
  ])
}
