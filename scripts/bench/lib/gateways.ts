/**
 * Other MCP gateways in front of the call benchmark's HTTP server. Like the node beside them, each is one process on
 * loopback that logs only warnings, and has no authentication, rate limit or telemetry. They end on `stop` or with this
 * process.
 */
import { spawn } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { closeSync, mkdtempSync, openSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { waitFor } from '../../../test/wait.ts'
import { waitCallable, type CallPath } from './calls-bed.ts'
import { freePorts } from '../../lib/free-ports.ts'
import { findPeer } from './peers.ts'
import { api } from '../../lib/workflow-api.ts'

export type RunningGateway = { readonly path: CallPath; stop(): void }

type Place = { readonly folder: string; readonly port: number; readonly upstream: string }
type Gateway = {
  readonly name: string
  readonly program: string
  readonly howToInstall: string
  readonly endpoint: string
  /** Its name for the server's tool `echo`. */
  readonly tool: string
  configure(place: Place): { args: string[]; env?: Record<string, string> }
  /** Runs once it listens. */
  register?(url: string, upstream: string): Promise<unknown>
}

const listenMs = 180_000

const mcpProxy: Gateway = {
  name: 'mcp-proxy',
  program: 'mcp-proxy',
  howToInstall: 'cargo install mcp-proxy --locked --no-default-features',
  endpoint: '/',
  tool: 'http/echo',
  configure({ folder, port, upstream }) {
    const sections = [
      '[proxy]\nname = "bench"',
      `[proxy.listen]\nhost = "127.0.0.1"\nport = ${port}`,
      `[[backends]]\nname = "http"\ntransport = "http"\nurl = "${upstream}"`,
      '[observability]\naudit = false\nlog_level = "warn"',
    ]
    writeFileSync(path.join(folder, 'proxy.toml'), `${sections.join('\n')}\n`)
    return { args: ['--config', 'proxy.toml'] }
  },
}

const contextForge: Gateway = {
  name: 'ContextForge',
  program: 'mcpgateway',
  howToInstall: 'pip install mcp-contextforge-gateway',
  endpoint: '/mcp/',
  tool: 'http-echo',
  configure({ folder, port }) {
    const secrets = [
      'JWT_SECRET_KEY',
      'AUTH_ENCRYPTION_SECRET',
      'BASIC_AUTH_PASSWORD',
      'PLATFORM_ADMIN_PASSWORD',
      'DEFAULT_USER_PASSWORD',
    ]
    const off = [
      ['AUTH_REQUIRED', 'MCP_REQUIRE_AUTH', 'CSRF_ENABLED', 'RATE_LIMITING_ENABLED', 'COMPRESSION_ENABLED'],
      ['OTEL_ENABLE_OBSERVABILITY', 'DB_METRICS_RECORDING_ENABLED', 'METRICS_AGGREGATION_ENABLED'],
      ['STRUCTURED_LOGGING_ENABLED', 'TOKEN_USAGE_LOGGING_ENABLED'],
      ['MCPGATEWAY_CATALOG_ENABLED', 'MCPGATEWAY_A2A_ENABLED', 'LLMCHAT_ENABLED'],
    ].flat()
    const env = {
      ...Object.fromEntries(secrets.map((name) => [name, `Aa1!${randomBytes(36).toString('base64url')}`])),
      ...Object.fromEntries(off.map((name) => [name, 'false'])),
      ALLOW_UNAUTHENTICATED_ADMIN: 'true',
      SSRF_ALLOW_LOCALHOST: 'true',
      DATABASE_URL: `sqlite:///${folder}/mcp.db`,
      CACHE_TYPE: 'memory',
      // Without sessions, it opens a session with the server for every call.
      USE_STATEFUL_SESSIONS: 'true',
      LOG_LEVEL: 'WARNING',
      PORT: String(port),
    }
    return { args: ['--host', '127.0.0.1', '--port', String(port), '--log-level', 'warning', '--no-access-log'], env }
  },
  register: (url, upstream) =>
    api({ url }, 'POST /v1/gateways', {
      name: 'http',
      url: upstream,
      transport: 'STREAMABLEHTTP',
      visibility: 'public',
    }),
}

/** Starts those that are installed. One that fails is reported and left out, and the exit code becomes 1. */
export async function startGateways(upstream: string): Promise<RunningGateway[]> {
  const running: RunningGateway[] = []
  for (const gateway of [mcpProxy, contextForge]) {
    const program = findPeer(gateway.program, gateway.howToInstall)
    try {
      if (program !== undefined) running.push(await start(gateway, program, upstream))
    } catch (error) {
      console.error(String(error))
      process.exitCode = 1
    }
  }
  return running
}

async function start(gateway: Gateway, program: string, upstream: string): Promise<RunningGateway> {
  const { name, tool, endpoint } = gateway
  const folder = mkdtempSync(path.join(tmpdir(), 'quorate-gateway-'))
  const [port = 0] = await freePorts(1)
  const { args, env } = gateway.configure({ folder, port, upstream })
  const logFile = path.join(folder, 'log')
  const log = openSync(logFile, 'a')
  // It inherits no variables, which could name a proxy or a collector.
  const child = spawn(program, args, { cwd: folder, env: { HOME: folder, ...env }, stdio: ['ignore', log, log] })
  closeSync(log)
  let ended: string | null = null
  child
    .once('error', (error) => (ended = error.message))
    .once('exit', (code, signal) => (ended = String(code ?? signal)))
  const stop = (): void => {
    child.kill('SIGKILL')
    rmSync(folder, { recursive: true, force: true, maxRetries: 3 })
    process.off('exit', stop)
  }
  process.once('exit', stop)
  const url = `http://127.0.0.1:${port}`
  const listens = (): Promise<boolean> => {
    if (ended !== null) throw new Error(`it ended (${ended})`)
    return fetch(`${url}/health`).then(
      (response) => response.text().then(() => true),
      () => false,
    )
  }
  try {
    await waitFor('it to listen', listens, listenMs, 250)
    await gateway.register?.(url, upstream)
    await waitCallable(url + endpoint, tool)
  } catch (cause) {
    const said = readFileSync(logFile, 'utf8').slice(-3000)
    stop()
    throw new Error(`${name} did not start: ${String(cause)}\n${said}`, { cause })
  }
  const between = [{ name, pid: () => child.pid ?? 0 }]
  return { path: { name, target: url + endpoint, tool, direct: 'direct', relay: 'bare relay', between }, stop }
}
