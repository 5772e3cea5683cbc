/** `quorate config`: validate a configuration, and show where each value comes from. */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import type { Command } from 'commander'
import { priorityWarnings } from '../../../config/check-server.ts'
import { exampleSecret, hasCredentials } from '../../../config/check.ts'
import type { Config } from '../../../config/schema.ts'
import { allServersOf, incompleteEntriesOf } from '../../../config/servers.ts'
import type { ConfiguredServer } from '../../../model/server/configured-server.ts'
import { incompleteEntryWarnings } from '../../../model/server/incomplete-entry.ts'
import type { Offer } from '../../../model/server/offer.ts'
import { showConfig } from '../../../config/show.ts'
import { silentLog } from '../../../std/log/log.ts'
import { realClock } from '../../../std/clock.ts'
import { Random } from '../../../std/random.ts'
import { realPrograms } from '../../../mcp/upstream/real-programs.ts'
import { Upstreams } from '../../../mcp/upstream/upstreams.ts'
import { LocalReplicas } from '../../../replica/local-replicas.ts'
import type { ReplicaStatus } from '../../../replica/model.ts'
import { standalone } from '../../../replica/spec.ts'
import type { NodeId } from '../../../model/ids.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { guessWarnings } from '../../../model/secrets.ts'
import { printsJson, millisecondsOption, type CommandContext, type NodeOptions } from '../../command.ts'
import { fileOf, loadFor, usualFile } from '../../config-file.ts'
import { verbsOf, type Invocation } from '../../node-command.ts'
import { addConfigAdopt, showCluster } from './config-cluster.ts'
import { addConfigReload } from './config-reload.ts'
import { exitCodes, type ExitCode } from '../../exit-codes.ts'
import { printJson, printRows } from '../../printers/printers.ts'
import { sayStderr, stderrExcerpt } from '../../printers/stderr-excerpt.ts'
import { say, warn } from '../../printers/terminal.ts'
import { readServerCertificate } from '../../../config/certificates.ts'
import { counted } from '../../../std/text/plural.ts'

type FileOptions = { readonly config?: string; readonly json?: boolean }
type ShowOptions = FileOptions & NodeOptions & { readonly cluster?: boolean }
type ValidateOptions = FileOptions & { readonly connect?: boolean; readonly timeout: string }

export function addConfig(program: Command, context: CommandContext): void {
  const config = program.command('config').description('validate and inspect node configuration')
  printsJson(config.command('validate [file]').description('check a configuration for errors'))
    .option('--config <file>', 'configuration file (default: cluster.yaml)')
    .option('--connect', 'also start and connect to every server, regardless of placement')
    .option('--timeout <ms>', 'time to wait for servers with --connect, in ms or with a unit', '15000')
    .action((file: string | undefined, options: ValidateOptions) =>
      context.run(() => validate(context, withFile(options, file))),
    )
  verbsOf(config, context)('show [file]', 'print each effective value and its origin, with secrets masked', show)
    .option('--config <file>', 'configuration file (default: cluster.yaml)')
    .option('--cluster', "show a running cluster's roles, issuer, policies, alerts and model instead")
  addConfigAdopt(config, context)
  addConfigReload(config, context)
}

function withFile<Options extends FileOptions>(options: Options, file: string | undefined): Options {
  if (file === undefined) return options
  if (options.config === undefined) return { ...options, config: file }
  throw new OperatingError('bad-request', 'name the file once: as an argument or with --config')
}

async function validate(context: CommandContext, options: ValidateOptions): Promise<ExitCode> {
  const { terminal } = context
  const { config } = loadFor(terminal, { file: options.config, flags: [], needsSecret: false })
  readServerCertificate(config.tls)
  if (config.backup.dir !== null)
    (await import('../../../features/cluster/backup/schedule.ts')).parseSchedule(config.backup.schedule, Date.now())
  if (config.cluster.secret === exampleSecret)
    warn(terminal, 'cluster.secret is the public example value, which `quorate start` rejects')
  if (!hasCredentials(config))
    warn(terminal, 'cluster.secret is not set; `quorate start` needs it, `quorate dev` does not')
  const servers = allServersOf(config)
  for (const warning of priorityWarnings(servers)) warn(terminal, warning)
  const name = fileOf(options.config) ?? 'the configuration'
  const { fileWarnings } = await import('../../../features/security/rules/file-warnings.ts')
  const offers = new Map<string, Offer>()
  const reportRules = (): string[] => {
    const ofGuesses = servers.flatMap((server) =>
      guessWarnings(server, terminal.env).map((warning) => `server ${server.name}: ${warning}`),
    )
    const warnings = [
      ...incompleteEntryWarnings(incompleteEntriesOf(config)),
      ...ofGuesses,
      ...fileWarnings(config, offers),
    ]
    for (const warning of warnings) warn(terminal, warning)
    return warnings
  }
  if (options.connect !== true) {
    const warnings = reportRules()
    if (options.json === true)
      printJson(terminal, {
        valid: true,
        servers: servers.map((server) => server.name),
        ...(warnings.length > 0 && { warnings }),
      })
    say(terminal, `${name} is valid, with ${counted(servers.length, 'server')}; add --connect to test the connections`)
    return exitCodes.done
  }
  const timeoutMs = millisecondsOption('--timeout', options.timeout, 1)
  const reports = await reach(context, { config, servers, timeoutMs, offers })
  const warnings = reportRules()
  if (options.json === true)
    printJson(terminal, { valid: true, servers: reports, ...(warnings.length > 0 && { warnings }) })
  else
    printRows(terminal, reports, [
      { title: 'SERVER', text: (row) => row.server },
      { title: 'STATUS', text: (row) => row.status },
      { title: 'TOOLS', text: (row) => String(row.tools) },
      { title: 'REASON', text: (row) => row.reason || '-', max: 100 },
    ])
  for (const report of reports) sayStderr(terminal, report.server, report.stderr)
  const missing = reports.filter((report) => report.status !== 'ready').length
  say(terminal, `${name} is valid; ${reports.length - missing} of ${reports.length} servers are ready`)
  return missing === 0 ? exitCodes.done : exitCodes.failed
}

type Report = {
  readonly server: string
  readonly status: ReplicaStatus['status']
  readonly tools: number
  readonly reason: string
  /** The last stderr lines of a server that is not ready. */
  readonly stderr: readonly string[]
}

/**
 * Starts every server as a node would, in a data directory of its own, and stops them again. Their listings go to
 * `offers`.
 */
async function reach(
  { terminal, version }: CommandContext,
  options: { config: Config; servers: readonly ConfiguredServer[]; timeoutMs: number; offers: Map<string, Offer> },
): Promise<Report[]> {
  const dataDir = mkdtempSync(path.join(tmpdir(), 'quorate-validate-'))
  const seen = new Map<string, ReplicaStatus>()
  let settle: () => void = () => undefined
  const settled = new Promise<void>((resolve) => (settle = resolve))
  const isDecided = (server: ConfiguredServer): boolean => {
    const status = seen.get(server.name)?.status
    return status === 'ready' || status === 'failed'
  }
  const ports = { ...noClients, log: silentLog, clock: realClock, random: new Random(Date.now()) }
  const upstreams = new LocalReplicas({
    ...ports,
    upstreams: new Upstreams({ ...ports, programs: realPrograms(dataDir), version }),
    onStatus: (server, status) => {
      // A restart must not hide the failure that caused it.
      if (status.status !== 'starting') seen.set(server, status)
      if (options.servers.every(isDecided)) settle()
    },
  })
  const timer = realClock.after(options.timeoutMs, settle)
  terminal.interrupted.addEventListener('abort', settle, { once: true })
  try {
    for (const server of options.servers)
      upstreams.of(server.name).command({ kind: 'run', spec: standalone(server), gate: null, idleMs: null })
    if (options.servers.length > 0) await settled
    return options.servers.map(({ name }) => {
      const offer = seen.get(name)?.offer
      if (offer) options.offers.set(name, offer)
      const report = reportOf(name, seen.get(name), options.timeoutMs)
      const lines = report.status === 'ready' ? [] : upstreams.stderr(name)
      return { ...report, stderr: stderrExcerpt(lines.map(({ text }) => text)) }
    })
  } finally {
    timer.cancel()
    terminal.interrupted.removeEventListener('abort', settle)
    await upstreams.stop()
    rmSync(dataDir, { recursive: true, force: true })
  }
}

/** Validation has no client sessions. */
const noClients = {
  node: 'validate' as NodeId,
  generation: 0,
  sessions: { find: () => undefined, seek: () => Promise.resolve(undefined), all: () => [] },
  notifySession: () => undefined,
}

function reportOf(server: string, status: ReplicaStatus | undefined, timeoutMs: number): Omit<Report, 'stderr'> {
  const tools: unknown = JSON.parse(status?.offer?.tools ?? '[]')
  return {
    server,
    status: status?.status ?? 'starting',
    tools: Array.isArray(tools) ? tools.length : 0,
    reason: reasonOf(status, timeoutMs),
  }
}

function reasonOf(status: ReplicaStatus | undefined, timeoutMs: number): string {
  if (status?.status === 'ready') return ''
  return status?.status === 'failed' ? status.reason : `not ready within ${timeoutMs} ms (--timeout)`
}

async function show(invocation: Invocation<ShowOptions>, file?: string): Promise<void> {
  const { terminal, report } = invocation
  const options = withFile(invocation.options, file)
  if (options.cluster === true && options.config !== undefined)
    throw new OperatingError('bad-request', '--cluster asks a running node, and reads no file; give one of the two')
  if (options.cluster === true) return showCluster(invocation)
  if (options.url !== undefined)
    throw new OperatingError('bad-request', 'without --cluster, config show does not accept --url')
  const rows = showConfig(loadFor(terminal, { file: options.config, flags: [], needsSecret: false }))
  report(rows, () =>
    printRows(terminal, rows, [
      { title: 'KEY', text: (row) => row.key },
      { title: 'VALUE', text: (row) => shown(row.value) },
      { title: 'FROM', text: (row) => row.origin },
    ]),
  )
  if (fileOf(options.config) === null)
    say(
      terminal,
      `there is no ${usualFile} here, so these are the defaults and the environment's values; for a running cluster's settings: ${terminal.self} config show --cluster`,
    )
}

function shown(value: unknown): string {
  if (value === null) return '-'
  return typeof value === 'string' ? value : JSON.stringify(value)
}
