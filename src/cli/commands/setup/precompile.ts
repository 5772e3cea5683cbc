/**
 * `quorate precompile`: fills the code caches of an installation for users who cannot write to it.
 *
 * V8 caches only the functions that have run. So this runs a temporary node and two clients, and each stores its own
 * cache. The node may run as root, so it requires a random key. It has its own folder, takes free ports on loopback, and
 * sees none of the caller's `QUORATE_*` variables.
 */
import { spawn, type ChildProcessWithoutNullStreams } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { accessSync, constants, existsSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import type { Command } from 'commander'
import { authorityNames, newClusterAuthority } from '../../../features/cluster/enrolment/cluster-authority.ts'
import { certificateNames } from '../../../features/security/tls/node-addresses.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { hasCodeCache } from '../../../std/code-cache.ts'
import { sha256Hex } from '../../../std/hash.ts'
import { pause } from '../../../std/pause.ts'
import { canRunNode } from '../../../std/os/platform.ts'
import type { CommandContext } from '../../command.ts'
import { exitCodes } from '../../exit-codes.ts'
import { withExamples } from '../../help/examples.ts'
import { say, type Terminal } from '../../printers/terminal.ts'
import { badUsage } from './setup-options.ts'

type Cache = {
  /** The path below `dist/`. */
  readonly script: string
  readonly purpose: string
  /** The command that stores this cache. Without it, the node does. */
  readonly client?: { readonly command: string; readonly input: string }
}

const host = '127.0.0.1'
/** An image may be built under emulation, where a node starts many times slower. */
const limitMs = 300_000
const pollMs = 200
const initialize = {
  jsonrpc: '2.0',
  id: 0,
  method: 'initialize',
  params: { protocolVersion: '2025-11-25', capabilities: {}, clientInfo: { name: 'precompile', version: '1' } },
}
const caches: readonly Cache[] = [
  { script: 'consensus/thread.script', purpose: 'all' },
  { script: 'cli/program.script', purpose: 'node' },
  { script: 'cli/program.script', purpose: 'client', client: { command: 'status', input: '' } },
  {
    script: 'cli/stdio.script',
    purpose: 'client',
    client: { command: 'stdio', input: `${JSON.stringify(initialize)}\n` },
  },
]

export function addPrecompile(program: Command, context: CommandContext): void {
  const command = program
    .command('precompile')
    .description('store compiled code, so that a read-only installation starts faster')
    .action(() =>
      context.run(async () => {
        await precompile(context.terminal)
        say(context.terminal, `the compiled code is in ${buildFolder()}`)
        return exitCodes.done
      }),
    )
  withExamples(command, 'precompile # As the owner of the installation')
}

/** The folders that hold the scripts and their caches. */
export function cacheFolders(): string[] {
  return [...new Set(caches.map(({ script }) => path.dirname(path.join(buildFolder(), script))))]
}

/** In a build, this file is part of `dist/cli/program.script`. */
function buildFolder(): string {
  return path.dirname(import.meta.dirname)
}

function isStored({ script, purpose }: Cache): boolean {
  return hasCodeCache(path.join(buildFolder(), script), purpose)
}

export async function precompile({ env, interrupted }: Terminal): Promise<void> {
  if (!canRunNode()) throw badUsage('precompile runs a node, which cannot run on native Windows')
  if (!caches.every(({ script }) => existsSync(path.join(buildFolder(), script))))
    throw badUsage('only a build can be precompiled; run "npm run build", and use dist/cli/main.js')
  if (caches.every(isStored)) return
  for (const folder of cacheFolders()) {
    try {
      accessSync(folder, constants.W_OK)
    } catch {
      throw badUsage(`cannot write to ${folder}; run this as the owner of the installation, for example with sudo`)
    }
  }
  const dir = mkdtempSync(path.join(tmpdir(), 'quorate-precompile-'))
  try {
    const access = await writeNodeFiles(dir)
    // V8 accepts a cache only under the flags with which it was made.
    const own = { ...access, HOME: dir, PATH: env['PATH'], NODE_OPTIONS: env['NODE_OPTIONS'] }
    const signal = AbortSignal.any([interrupted, AbortSignal.timeout(limitMs)])
    await fillCaches((...args) => new Run(args, { dir, env: own, signal }), signal)
  } finally {
    rmSync(dir, { recursive: true, force: true })
  }
}

/** Returns the variables with which a client reaches the node. */
async function writeNodeFiles(dir: string): Promise<Record<string, string>> {
  const authority = await newClusterAuthority(authorityNames(host, []), Date.now())
  const { cert, key } = await authority.issue('n1', certificateNames(host, []))
  const apiKey = randomBytes(32).toString('hex')
  const config = {
    cluster: { name: 'precompile', secret: randomBytes(32).toString('hex'), bootstrapExpect: 1 },
    node: { id: 'n1', dataDir: 'data' },
    listen: { http: `${host}:0`, peer: `${host}:0`, raft: `${host}:0` },
    tls: { certFile: 'node.pem', keyFile: 'node.pem' },
    auth: { apiKeys: [{ name: 'admin', sha256: sha256Hex(apiKey), roles: ['admin'] }] },
  }
  const files = {
    'cluster.yaml': JSON.stringify(config),
    'node.pem': cert + authority.cert + key,
    'ca.pem': authority.cert,
  }
  for (const [name, text] of Object.entries(files)) writeFileSync(path.join(dir, name), text, { mode: 0o600 })
  return { QUORATE_API_KEY: apiKey, QUORATE_CA_FILE: path.join(dir, 'ca.pem') }
}

async function fillCaches(start: (...args: string[]) => Run, signal: AbortSignal): Promise<void> {
  const node = start('start', '--stop-with-stdin')
  try {
    for (const cache of caches) {
      for (let last = node; !isStored(cache); await pause(pollMs, { signal })) {
        if (node.hasEnded || signal.aborted)
          throw new OperatingError(
            'internal',
            `no compiled code was stored for ${cache.script}; the temporary node or its client ended with: ${(signal.aborted ? last : node).lastLine}`,
          )
        const url = /serves MCP at (\S+)\/mcp/.exec(node.stderr)?.[1]
        if (url === undefined || cache.client === undefined) continue
        last = start(cache.client.command, '--url', url)
        await last.end(cache.client.input)
      }
    }
  } finally {
    await node.end('')
  }
}

/** This program in a process of its own. */
class Run {
  stderr = ''
  hasEnded = false
  readonly #child: ChildProcessWithoutNullStreams
  readonly #closed: Promise<void>

  constructor(
    args: readonly string[],
    { dir, env, signal }: { dir: string; env: NodeJS.ProcessEnv; signal: AbortSignal },
  ) {
    const main = path.join(buildFolder(), 'cli/main.js')
    this.#child = spawn(process.execPath, [...process.execArgv, main, ...args], {
      cwd: dir,
      env,
      signal,
      killSignal: 'SIGKILL',
    })
    this.#child.on('error', (error) => (this.stderr += `\n${error.message}`))
    this.#child.stdin.on('error', () => undefined)
    this.#child.stdout.resume()
    this.#child.stderr.on('data', (chunk: Buffer) => (this.stderr += chunk.toString()))
    this.#closed = new Promise((resolve) => this.#child.once('close', () => resolve(void (this.hasEnded = true))))
  }

  get lastLine(): string {
    return this.stderr.trim().split('\n').at(-1) ?? ''
  }

  /** Closes stdin, and waits for the exit. */
  end(input: string): Promise<void> {
    this.#child.stdin.end(input)
    return this.#closed
  }
}
