/** Prints what `apply` would change. */
import type { ManagedObject } from '../../model/cluster/managed.ts'
import type { Plan } from '../apply/plan.ts'
import type { Change, KeyChange } from '../apply/change.ts'
import { counted } from '../../std/text/plural.ts'
import { oneLine, painterFor, say, writeStyled, type Terminal } from './terminal.ts'

const signs = { add: ['+', 'green'], change: ['~', 'yellow'], reorder: ['~', 'yellow'], remove: ['-', 'red'] } as const
const strategies = {
  rolling: 'a rolling update',
  'stop-first': 'an update that stops each process first',
  immediate: 'an update without a health check',
}

export function printApplyPlan(
  terminal: Terminal,
  { changes, schedules, kept, adopted, unmanaged, owner, prune, takeOver }: Plan,
): void {
  const { stdout } = terminal
  const paint = painterFor(terminal, stdout)
  for (const change of changes) {
    const [sign, colour] = signs[change.action]
    writeStyled(stdout, `${paint(colour, oneLine(`${sign} ${change.action} ${objectText(change)}`))}\n`)
    for (const line of detailsOf(change)) stdout.write(`    ${oneLine(line)}\n`)
  }
  for (const { workflow, runsAs } of changes.length === 0 ? [] : schedules)
    stdout.write(
      `${oneLine(`the schedule of workflow ${workflow} runs ${runsAs === null ? 'without a principal' : `as ${runsAs}`}`)}\n`,
    )
  const note = (objects: readonly ManagedObject[], text: string): void => {
    if (objects.length > 0) say(terminal, `${text}: ${objects.map(objectText).join(', ')}`)
  }
  note(
    adopted,
    takeOver ? `taken over by "${owner}"` : 'not created by apply, so --prune will not remove it without --take-over',
  )
  note(
    kept.filter(({ prunable }) => prunable),
    'no longer in the files, and kept without --prune',
  )
  note(
    kept.filter(({ prunable }) => !prunable),
    `no longer in the files, but not created by apply, and kept without ${prune ? '' : '--prune '}--take-over`,
  )
  note(unmanaged, 'stored in the cluster, but declared in no files')
  stdout.write(`${summaryOf(changes)}\n`)
}

export function objectText({ kind, name }: ManagedObject): string {
  return kind === 'section' ? name : `${kind} ${name}`
}

function detailsOf({ keys, rollout, users = 0, affects, notes }: Change): string[] {
  return [
    ...keys.map(keyText),
    ...(rollout === undefined ? [] : [rolloutText(rollout)]),
    ...notes,
    ...(users === 0 ? [] : [`ends ${counted(users, "user's process", "users' processes")}`]),
    ...(affects === null ? [] : [`affects ${affects}`]),
  ]
}

function keyText({ key, from, to }: KeyChange): string {
  const [before, after] = [from, to].map((value) => (value === null ? '(unset)' : JSON.stringify(value)))
  return before === after ? `${key}: changes, and is not shown` : `${key || 'value'}: ${before} -> ${after}`
}

function rolloutText({ strategy, ...nodes }: NonNullable<Change['rollout']>): string {
  const actions = (['start', 'replace', 'stop'] as const).flatMap((action) =>
    nodes[action].length === 0 ? [] : `${action} on ${nodes[action].join(' ')}`,
  )
  return strategy === 'none' ? 'replaces no process' : `${strategies[strategy]}: ${actions.join(', ')}`
}

function summaryOf(changes: readonly Change[]): string {
  const count = (...actions: Change['action'][]): number =>
    changes.filter(({ action }) => actions.includes(action)).length
  if (changes.length === 0) return 'no changes'
  return `${count('add')} to add, ${count('change', 'reorder')} to change, ${count('remove')} to remove`
}
