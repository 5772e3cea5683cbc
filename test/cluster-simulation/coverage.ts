/** Which values of a server's options, and which kinds of its callers, have met which events. */
import { events } from './events.ts'
import { clientKinds, serverOptions, type Plan } from './plan.ts'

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

/** A file's server changes only by a reload, and the newest keys exist only once the level is raised. */
const impossible =
  /^source=file (?:update|bad-update|rollback|restart|operator)$|^(?:lostState=notify|users=spread) raise-level$/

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
