/**
 * Runs an official MCP conformance suite against a URL in a child process and collects its findings. The suites are
 * development dependencies, so nothing is downloaded.
 */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdtemp, readFile, readdir, rm } from 'node:fs/promises'
import { createServer, type AddressInfo } from 'node:net'
import { tmpdir } from 'node:os'
import path from 'node:path'

export type OfficialSuite = {
  readonly name: string
  readonly program: string
  readonly args: readonly string[]
  /** Expected number of server scenarios, to detect a partial run. */
  readonly scenarios: number
}

type Check = { readonly id: string; readonly status: string; readonly errorMessage?: string }

export type SuiteFindings = {
  /** Names of the scenarios that ran. */
  readonly scenarios: readonly string[]
  /** Failures and warnings, as `scenario: check: status: reason`. */
  readonly wrong: readonly string[]
  readonly passed: number
}

const packages = path.resolve(import.meta.dirname, '../../node_modules/@modelcontextprotocol')
const runMs = 100_000

export const officialSuites: readonly OfficialSuite[] = [
  {
    name: '0.1.16, every scenario',
    program: path.join(packages, 'conformance/dist/index.js'),
    args: ['--suite', 'all'],
    scenarios: 32,
  },
  {
    name: '0.2.0-alpha.12, the requirements of 2025-11-25',
    program: path.join(packages, 'conformance-next/dist/index.js'),
    args: ['--requirements', '2025-11-25'],
    scenarios: 33,
  },
]

/** 37 required scenarios, and 13 that the suite runs without scoring them, such as those of the tasks extension. */
export const modernSuite: OfficialSuite = {
  name: '0.2.0-alpha.12, the requirements of 2026-07-28',
  program: path.join(packages, 'conformance-next/dist/index.js'),
  args: ['--requirements', '2026-07-28'],
  scenarios: 50,
}

export function runOfficialSuite(suite: OfficialSuite, url: string): Promise<SuiteFindings> {
  return collect([suite.program, 'server', '--url', url, ...suite.args])
}

/** Only the newer suite has scenarios for an authorization server. `visit` plays the user in a browser. */
export async function runAuthorizationSuite(options: {
  readonly issuer: string
  readonly clientId: string
  readonly visit: (url: string) => Promise<unknown>
}): Promise<SuiteFindings> {
  const { issuer, clientId, visit } = options
  const probe = createServer().listen(0, '127.0.0.1')
  await once(probe, 'listening')
  const { port } = probe.address() as AddressInfo
  await once(probe.close(), 'close')
  const args = ['--url', issuer, '--client-id', clientId, '--resource', `${issuer}/mcp`, '--port', String(port)]
  let visited: Promise<unknown> | undefined
  const findings = await collect([modernSuite.program, 'authorization', ...args], (output) => {
    const url = /^(http\S+code_challenge\S+)\n/m.exec(output)?.[1]
    if (url !== undefined) visited ??= visit(url)
  })
  await visited
  return findings
}

async function collect(args: readonly string[], onOutput?: (output: string) => void): Promise<SuiteFindings> {
  const dir = await mkdtemp(path.join(tmpdir(), 'quorate-conformance-'))
  try {
    const output = await run([...args, '--output-dir', dir], onOutput)
    const findings = await findingsIn(dir)
    if (findings.scenarios.length === 0) throw new Error(`the suite ran nothing; it said:\n${output}`)
    return findings
  } finally {
    await rm(dir, { recursive: true, force: true })
  }
}

/** Returns the suite's output. The exit code adds nothing to the findings. */
function run(args: readonly string[], onOutput?: (output: string) => void): Promise<string> {
  const child = spawn(process.execPath, [...args], { stdio: ['ignore', 'pipe', 'pipe'] })
  let output = ''
  child.stdout.on('data', (chunk: Buffer) => (output += chunk.toString()))
  child.stdout.on('data', () => onOutput?.(output))
  child.stderr.on('data', (chunk: Buffer) => (output += chunk.toString()))
  return new Promise((resolve, reject) => {
    const limit = setTimeout(() => {
      child.kill('SIGKILL')
      reject(new Error(`the suite took more than ${runMs} ms; it said:\n${output}`))
    }, runMs)
    child.once('error', reject)
    child.once('close', () => {
      clearTimeout(limit)
      resolve(output)
    })
  })
}

async function findingsIn(dir: string): Promise<SuiteFindings> {
  const scenarios: string[] = []
  const wrong: string[] = []
  let passed = 0
  for (const folder of await readdir(dir)) {
    const scenario = /^server-(.+)-\d{4}-\d\d-\d\dT/.exec(folder)?.[1] ?? folder
    scenarios.push(scenario)
    const checks = JSON.parse(await readFile(path.join(dir, folder, 'checks.json'), 'utf8')) as Check[]
    for (const { id, status, errorMessage = '' } of checks) {
      if (status === 'SUCCESS') passed += 1
      if (status === 'FAILURE' || status === 'WARNING') wrong.push(`${scenario}: ${id}: ${status}: ${errorMessage}`)
    }
  }
  return { scenarios: scenarios.sort(), wrong, passed }
}
