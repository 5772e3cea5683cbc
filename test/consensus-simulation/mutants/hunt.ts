import { execFile, spawn } from 'node:child_process'
import { existsSync } from 'node:fs'
import { mkdtemp, readFile, rm, symlink, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { promisify } from 'node:util'
import type { Mutant } from './mutant.ts'

type Catch = { readonly by: string; readonly after: string }

/** The result for one mutant. */
export type Hunt = {
  readonly mutant: Mutant
  /** Null: it survived its budget, or the run is undecided. */
  readonly caught: Catch | null
  /** Why the run says nothing about the mutant. */
  readonly undecided?: string
  readonly seconds: number
}

/** A test file, or the options of `scripts/simulate.ts`. */
type Check = string | readonly string[]
/** `control` is the smallest check that includes what has failed. */
type Failure = Catch & { readonly control: Check }
/** The results of checks on the unchanged source, which many mutants share. */
type Controls = Map<string, Promise<Failure | null>>

const root = path.resolve(import.meta.dirname, '../../..')
const parts = [
  'src',
  'test',
  'scripts',
  'docs',
  'examples',
  'package.json',
  'package-lock.json',
  'tsconfig.json',
  'vitest.config.ts',
]
const deadlineMs = 1_800_000
/** The messages of Vitest's timeouts in its JSON report, of `expect.poll`, and of `waitFor`. */
const timeout = /^Error: (?:STACK_TRACE_ERROR|\w+ timed out in |Matcher did not succeed in time|waited \d+ ms for )/

/**
 * Runs the simulation, or the test that a mutant names, against each mutant, in a patched copy of the source and a
 * separate process. A failure is a catch only if the same test or seed passes without the mutant. A timeout is no catch,
 * because a busy machine causes those too.
 */
export async function huntAll(
  mutants: readonly Mutant[],
  options: { readonly atOnce: number; readonly hunted?: (hunt: Hunt) => void },
): Promise<readonly Hunt[]> {
  const waiting = [...mutants]
  const hunts: Hunt[] = []
  const controls: Controls = new Map()
  const work = async (): Promise<void> => {
    const copy = await copySources()
    try {
      for (let mutant = waiting.shift(); mutant !== undefined; mutant = waiting.shift()) {
        const hunt = await huntOne(copy, mutant, controls)
        hunts.push(hunt)
        options.hunted?.(hunt)
      }
    } finally {
      await rm(copy, { recursive: true, force: true })
    }
  }
  await Promise.all(Array.from({ length: Math.min(options.atOnce, mutants.length) }, work))
  return mutants.flatMap((mutant) => hunts.find((hunt) => hunt.mutant === mutant) ?? [])
}

async function copySources(): Promise<string> {
  const copy = await mkdtemp(path.join(tmpdir(), 'quorate-mutants-'))
  // Node's own `cp` takes seconds for this many files.
  await promisify(execFile)('cp', ['-R', ...parts, copy], { cwd: root })
  await symlink(path.join(root, 'node_modules'), path.join(copy, 'node_modules'))
  return copy
}

async function huntOne(copy: string, mutant: Mutant, controls: Controls): Promise<Hunt> {
  const started = performance.now()
  const verdict = await judge(copy, mutant, controls).then(
    (caught) => ({ caught }),
    (error: Error) => ({ caught: null, undecided: error.message }),
  )
  return { mutant, ...verdict, seconds: (performance.now() - started) / 1000 }
}

async function judge(copy: string, mutant: Mutant, controls: Controls): Promise<Catch | null> {
  const failure = await withMutant(copy, mutant, () => run(copy, checkOf(mutant)))
  if (failure === null) return null
  const key = String(failure.control)
  if (!controls.has(key)) controls.set(key, run(copy, failure.control))
  const control = await controls.get(key)
  if (control) throw new Error(`it also fails without the mutant: ${control.after}, ${control.by}`)
  return { by: failure.by, after: failure.after }
}

async function withMutant<Value>(copy: string, mutant: Mutant, work: () => Promise<Value>): Promise<Value> {
  const file = path.join(copy, mutant.file)
  const text = await readFile(file, 'utf8')
  const around = text.split(mutant.search)
  if (around.length !== 2) throw new Error(`its text is in ${mutant.file} ${around.length - 1} times, not once`)
  await writeFile(file, around.join(mutant.replace))
  try {
    return await work()
  } finally {
    await writeFile(file, text)
  }
}

function checkOf({ within }: Mutant): Check {
  if (typeof within === 'number') return ['--seeds', String(within)]
  if (typeof within === 'object')
    return 'joiningSeeds' in within
      ? ['--joins', '--seeds', String(within.joiningSeeds)]
      : ['--cluster', '--seeds', String(within.clusterSeeds), '--with', within.with]
  if (!within.endsWith('.json')) return within
  return [...(within.includes('cluster-simulation') ? ['--cluster'] : []), '--plan', within]
}

function run(copy: string, check: Check): Promise<Failure | null> {
  return typeof check === 'string' ? runTests(copy, check) : simulate(copy, check)
}

async function simulate(copy: string, options: readonly string[]): Promise<Failure | null> {
  const command = ['scripts/simulate.ts', '--json', '--lines', '0']
  const { code, output } = await node(copy, [...command, ...options])
  const line = output.split('\n').findLast((each) => each.startsWith('{"played"'))
  if (line === undefined) throw new Error(`the simulation ended with ${code}:\n${output.slice(-2000)}`)
  const [first] = (JSON.parse(line) as { failed: { seed: number; claim: string }[] }).failed
  if (first === undefined) return null
  if (options.includes('--plan')) return { by: first.claim, after: 'its plan', control: options }
  const simulator = options.filter((option) => option === '--cluster' || option === '--joins')
  const control = [...simulator, '--from', String(first.seed), '--seeds', '1']
  return { by: first.claim, after: first.seed === 1 ? '1 seed' : `${first.seed} seeds`, control }
}

type TestResult = { readonly status: string; readonly fullName: string; readonly failureMessages: readonly string[] }

async function runTests(copy: string, file: string): Promise<Failure | null> {
  if (/^test\/(?:e2e|smoke)\//.test(file)) {
    const built = await node(copy, ['scripts/build.ts'])
    if (built.code !== 0) throw new Error(`the build has failed:\n${built.output.slice(-2000)}`)
  }
  const reportFile = path.join(copy, 'report.json')
  await rm(reportFile, { force: true })
  const command = ['node_modules/vitest/vitest.mjs', 'run', '--bail=1', '--reporter=json', `--outputFile=${reportFile}`]
  const [testFile, name = '.'] = file.split('#')
  const { code, output } = await node(copy, [...command, testFile, '--testNamePattern', name])
  if (!existsSync(reportFile)) throw new Error(`${file} ended with ${code}:\n${output.slice(-2000)}`)
  const report = JSON.parse(await readFile(reportFile, 'utf8')) as { testResults: { assertionResults: TestResult[] }[] }
  const results = report.testResults.flatMap(({ assertionResults }) => assertionResults)
  if (results.every(({ status }) => status === 'skipped'))
    throw new Error(`${file} ran no test:\n${output.slice(-2000)}`)
  const first = results.find(({ status }) => status === 'failed')
  if (first === undefined) return null
  if (first.failureMessages.every((message) => timeout.test(message)))
    throw new Error(`a test only timed out: ${first.fullName}`)
  return { by: `test: ${first.fullName}`, after: 'its test', control: file }
}

function node(cwd: string, args: readonly string[]): Promise<{ code: number | null; output: string }> {
  return new Promise((resolve, reject) => {
    const child = spawn(process.execPath, args, { cwd, stdio: ['ignore', 'pipe', 'pipe'] })
    const timer = setTimeout(() => child.kill('SIGKILL'), deadlineMs)
    let output = ''
    const keep = (chunk: Buffer): void => {
      output += chunk.toString()
    }
    child.stdout.on('data', keep)
    child.stderr.on('data', keep)
    child.on('error', reject)
    child.on('close', (code) => {
      clearTimeout(timer)
      resolve({ code, output })
    })
  })
}
