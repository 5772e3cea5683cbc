/** The examples of a release's package and manual, and how each kind is tried. */
import { parse } from 'yaml'
import { isObject } from '../../../src/std/is-object.ts'
import { captures } from '../../../test/markdown.ts'
import type { Checkout } from './checkout.ts'
import { inFolder, runProgram, runWorkflowTest } from './example-programs.ts'
import { recordedLines, type Release } from './records.ts'

export type Example = {
  readonly kind: keyof typeof trials
  /** The file that it comes from. */
  readonly from: string
  readonly text: string
  /** The workflow of a test. */
  readonly workflow?: string
  readonly result?: unknown
}

/** Each returns the example's result, or throws. A later release may add members to a result. */
const trials = {
  program: runProgram,
  test: runWorkflowTest,
  /** Parses the command, and runs nothing. */
  async command(checkout: Checkout, { text }: Example): Promise<unknown> {
    // It loads the whole CLI, which the other kinds do not need.
    const { argumentsOf } = await import('../../../test/cli/command-tree.ts')
    const { program, works } = (await checkout.load('scripts/lib/command-tree.ts')).commandTree()
    await program.parseAsync(argumentsOf(text), { from: 'user' })
    return { actions: works.length }
  },
  async workflow(checkout: Checkout, { text }: Example): Promise<unknown> {
    const { parseWorkflow } = await checkout.load('src/features/workflows/definition/parse.ts')
    const { steps } = parseWorkflow(/^name:/m.test(text) ? text : `name: example\n${text}`)
    return { steps: [...steps.keys()].toSorted((a, b) => (a < b ? -1 : 1)) }
  },
  async config(checkout: Checkout, { text }: Example): Promise<unknown> {
    const { loadConfig } = await checkout.load('src/config/load.ts')
    const variables = captures(text, /\$\{((?!QUORATE_)[A-Z_]+)\}/g)
    const env = Object.fromEntries(variables.map((name) => [name, `a-value-of-thirty-two-characters-${name}`]))
    return inFolder({ 'cluster.yaml': text }, (folder) => {
      const { config } = loadConfig({ file: `${folder}/cluster.yaml`, env, needsSecret: false })
      const values = JSON.stringify(valuesAt(parse(text), config))
      return JSON.parse(values.replaceAll(folder, 'FOLDER').replaceAll(process.cwd(), 'CWD'))
    })
  },
}

/** The plain values that a node uses for the keys that the example writes. */
function valuesAt(written: unknown, used: unknown): unknown {
  if (typeof used !== 'object' || used === null) return used
  if (!isObject(written) && !Array.isArray(written)) return undefined
  return Object.fromEntries(Object.entries(written).map(([key, value]) => [key, valuesAt(value, used[key])]))
}

export const tryExample = (checkout: Checkout, example: Example): Promise<unknown> =>
  trials[example.kind](checkout, example)

export const needsBuild = ({ kind }: Example): boolean => kind === 'program' || kind === 'test'

function* examplesIn(checkout: Checkout): Generator<Example> {
  const whole = (kind: Example['kind'], from: string): Example => ({ kind, from, text: checkout.read(from) })
  yield whole('config', 'cluster.example.yaml')
  for (const file of checkout.filesIn('examples', /library\/.*\.ts$/)) yield whole('program', file)
  for (const file of checkout.filesIn('examples', /workflow[^.]*\.yaml$/)) yield whole('workflow', file)
  for (const file of checkout.filesIn('examples', /\.test\.yaml$/))
    yield { ...whole('test', file), workflow: checkout.read(file.replace('.test', '')) }
  for (const from of ['README.md', ...checkout.filesIn('docs', /\.md$/)]) {
    const page = checkout.read(from)
    for (const text of captures(page, /^```yaml\n(.*?)^```/gms))
      yield { kind: /^steps:/m.test(text) ? 'workflow' : 'config', from, text }
    for (const line of captures(page.replaceAll(/\\\n\s*/g, ''), /^ *(?:\$ )?(?:npx )?quorate (.+)/gm)) {
      const isSynopsis = / [[<][-\w]/.test(line)
      if (!isSynopsis) yield { kind: 'command', from, text: line.split(/ {2,}/)[0] }
    }
  }
}

export function releasedExamples(release: Release): Example[] {
  return recordedLines(release, 'examples.jsonl').map((line) => JSON.parse(line))
}

export async function recordExamples(checkout: Checkout): Promise<string[]> {
  const contentOf = ({ text, workflow = '' }: Example): string => text + workflow
  const known = new Set<string>()
  const lines: string[] = []
  for (const example of examplesIn(checkout)) {
    if (known.has(contentOf(example))) continue
    known.add(contentOf(example))
    try {
      lines.push(JSON.stringify({ ...example, result: await tryExample(checkout, example) }))
    } catch (cause) {
      // A page also has fragments, which the release itself refuses.
      if (example.from.startsWith('examples/')) throw new Error(`${example.from} fails in its own release`, { cause })
    }
  }
  return lines
}
