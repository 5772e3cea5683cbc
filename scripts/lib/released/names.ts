/**
 * Lists the names that a program can rely on, from the product's own declarations. Each has the form `KIND PLACE: NAME`,
 * as in `flag quorate run list: --since`. In `names.txt`, the names of one place share a line.
 */
import type { Command } from 'commander'
import type { Operation } from '../../../src/operations/operation.ts'
import type { Checkout } from './checkout.ts'
import { exportedNames } from './exported-names.ts'
import { recordedLines, type Release } from './records.ts'
import { schemaNames } from './schema-names.ts'

export async function namesIn(checkout: Checkout): Promise<Set<string>> {
  const { declaredOperations } = await checkout.load('scripts/lib/references/http-api.ts')
  const { commandTree } = await checkout.load('scripts/lib/command-tree.ts')
  return new Set([
    ...exportedNames(checkout),
    ...(await declaredOperations()).flatMap(operationNames),
    ...commandNames(commandTree().program, 'quorate'),
    ...(await keyNames(checkout)),
    ...(await errorNames(checkout)),
    ...(await metricNames(checkout)),
    // test/log-events.test.ts keeps this page equal to the source.
    ...rowsOf(checkout.read('docs/reference/log-events.md')).map(([event]) => `log event: ${event}`),
  ])
}

function operationNames({ name, method, path, selectedBy, tool, input, output }: Operation): string[] {
  const route = path.replaceAll(/\{.*?\}/g, '{}') + (selectedBy === undefined ? '' : `?${selectedBy}`)
  return [
    `route ${route}: ${method}`,
    `operation ${method} ${route}: ${name}`,
    ...(tool === undefined ? [] : [`tool of ${name}: ${tool.name}`]),
    ...schemaNames(input, `field ${name} input`),
    ...schemaNames(output, `field ${name} output`),
  ]
}

function* commandNames(command: Command, words: string): Generator<string> {
  for (const { short, long, argChoices = [] } of command.options) {
    for (const flag of [short, long]) if (flag !== undefined) yield `flag ${words}: ${flag}`
    for (const choice of argChoices) yield `flag ${words} ${long}: =${choice}`
  }
  for (const child of command.commands)
    for (const name of [child.name(), ...child.aliases()]) {
      yield `command ${words}: ${name}`
      yield* commandNames(child, `${words} ${name}`)
    }
}

async function keyNames(checkout: Checkout): Promise<string[]> {
  const { configSchema, configKeys } = await checkout.load('src/config/schema.ts')
  const { definitionSchema } = await checkout.load('src/features/workflows/definition/schema.ts')
  const { testFileSchema } = await checkout.load('src/features/workflows/testing/format.ts')
  return [
    ...schemaNames(configSchema, 'key config'),
    ...configKeys.flatMap(choiceNames),
    ...schemaNames(definitionSchema, 'key workflow'),
    ...schemaNames(testFileSchema, 'key test'),
  ]
}

/** The configuration declares its choices in a key's note, and not as an enum. */
function choiceNames({ path, note }: { path: string[]; note: { expected: string } }): string[] {
  const choices =
    /^(?:one of|a list with) ([\w-]+(?:, [\w-]+)+)(?:$| or both)/.exec(note.expected)?.[1]?.split(', ') ?? []
  return choices.map((choice) => `key config.${path.join('.')}: =${choice}`)
}

async function errorNames(checkout: Checkout): Promise<string[]> {
  const { httpStatus } = await checkout.load('src/model/http-status.ts')
  const { exitCodeOf } = await checkout.load('src/cli/exit-codes.ts')
  const { rpcCodes } = await checkout.load('src/mcp/protocol/json-rpc.ts')
  return [
    ...Object.entries<number>(httpStatus).map(([code, status]) => `error ${code}: http=${status}`),
    ...Object.entries<number>(exitCodeOf).map(([code, exit]) => `error ${code}: exit=${exit}`),
    ...Object.values<number>(rpcCodes).map((code) => `error of JSON-RPC: ${code}`),
  ]
}

async function metricNames(checkout: Checkout): Promise<string[]> {
  const { metricsReference } = await checkout.load('scripts/lib/references/metrics.ts')
  return rowsOf(metricsReference()).flatMap(([name, type, labels = '']) =>
    [`type=${type}`, ...(labels.match(/\w+/g) ?? [])].map((each) => `metric ${name}: ${each}`),
  )
}

/** The cells of the rows that begin with a name. */
function rowsOf(markdown: string): string[][] {
  const rows = markdown.match(/(?<=^\| )`.+/gm) ?? []
  return rows.map((row) => row.split('|').map((cell) => cell.replaceAll('`', '').trim()))
}

export function releasedNames(release: Release): string[] {
  return recordedLines(release, 'names.txt').flatMap((line) => {
    const [place, names = ''] = line.split(': ')
    return names.split(' ').map((name) => `${place}: ${name}`)
  })
}

export async function recordNames(checkout: Checkout): Promise<string[]> {
  const lines = new Map<string, string>()
  for (const entry of [...(await namesIn(checkout))].toSorted()) {
    const [place = '', name] = entry.split(': ')
    lines.set(place, `${lines.get(place) ?? `${place}:`} ${name}`)
  }
  return [...lines.values()]
}
