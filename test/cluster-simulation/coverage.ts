/** Which values of a server's options, and which kinds of its callers, have met which events. */
import { events } from './events.ts'
import { clientKinds, serverOptions } from './options.ts'
import type { Plan } from './plan.ts'

export function pairsOf({ users }: Plan, server, event: string): string[] {
  const callers = users.flatMap(({ signIn, clients }) =>
    clients.flatMap((client) => (client.server === server.name ? [`client=${client.kind}`, `signIn=${signIn}`] : [])),
  )
  return [...Object.keys(serverOptions).map((name) => `${name}=${server[name]}`), ...callers].map(
    (option) => `${option} ${event}`,
  )
}

const options = () =>
  Object.entries({ ...serverOptions, client: clientKinds, signIn: ['key', 'grant'] }).flatMap(([name, values]) =>
    [...new Set<unknown>(values)].map((value) => `${name}=${String(value)}`),
  )

/** A file's server changes only by a reload. */
const impossible = /^source=file (?:update|bad-update|rollback|restart|tune|operator)$/

/** The pairs that meet if each event of the plan concerns each server. */
export function possiblePairsOf(plan: Plan): string[] {
  const names = new Set([...plan.planned, ...plan.mixed].map(({ name }) => name))
  return plan.servers.flatMap((server) => [...names].flatMap((name) => pairsOf(plan, server, name)))
}

/**
 * Whether one server of the plan meets all of these: events, `OPTION=VALUE`, options that are not plain, `sagas`,
 * `keys`, `relay`, `regions`, and `quiet` or `faults`.
 */
export function hasAll(plan: Plan, words: readonly string[]): boolean {
  const common = [
    plan.isQuiet ? 'quiet' : 'faults',
    ...(plan.hasSagas ? ['sagas'] : []),
    ...(plan.hasRelay ? ['relay'] : []),
    ...(plan.distance ? ['regions'] : []),
    ...(plan.hasKeys ? ['keys'] : []),
  ]
  return plan.servers.some((server) => {
    const chosen = Object.keys(serverOptions).filter((name) => server[name] !== serverOptions[name][0])
    const met = possiblePairsOf({ ...plan, servers: [server] }).flatMap((pair) => pair.split(' '))
    return words.every((word) => [common, chosen, met].some((each) => each.includes(word)))
  })
}

/** The options and events that are in none of the pairs. */
export function unmet(pairs: readonly string[]): string[] {
  const met = new Set(pairs.flatMap((pair) => pair.split(' ')))
  return [...options(), ...Object.keys(events)].filter((each) => !met.has(each))
}

export function uncovered(pairs: ReadonlySet<string>): string[] {
  const all = options().flatMap((option) => Object.keys(events).map((event) => `${option} ${event}`))
  return all.filter((pair) => !pairs.has(pair) && !impossible.test(pair))
}

/** A row for each option and a column for each event, with the number of seeds in which they met. */
export function coverageTable(seedsByPair: ReadonlyMap<string, number>): string {
  const names = Object.keys(events)
  const cell = (pair: string): string =>
    (impossible.test(pair) ? '.' : String(seedsByPair.get(pair) ?? '-')).padStart(5)
  return [
    ...names.map((name, index) => `${' '.repeat(22)}${'    |'.repeat(index)}    ${name}`),
    ...options().map((option) => option.padEnd(22) + names.map((name) => cell(`${option} ${name}`)).join('')),
  ].join('\n')
}
