import type { Config } from '../../../config/schema.ts'
import type { ServerName } from '../../../model/ids.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import type { RequestContext } from '../../../model/identity/principal.ts'
import { toJsonText } from '../../../std/json/json-text.ts'
import type { Log } from '../../../std/log/log.ts'
import { within } from '../../../std/within.ts'
import type { OperationContext, View } from '../../../operations/operation.ts'
import { quoted } from '../../../operations/validation.ts'
import type { ActivityContext } from './activity.ts'
import type { Source } from './core/sources.ts'
import type { GatheredResource, GatheredServer, resourceGather } from './operations.ts'
import { ServerReader, sizeExceeded, type ReaderPorts } from './server-reader.ts'

/** Reads the resources of many servers in parallel. Nothing is cached, and concurrent gathers share nothing. */
export async function gather(ports: GatherPorts, input: GatherInput, context: ActivityContext): Promise<Gathered> {
  const { default: pLimit } = await import('p-limit')
  const { gather: limits, orchestration } = ports.config()
  const { domain, failFast = orchestration.failFast.gather, timeoutMs = limits.timeoutMs } = input
  const sources = inDomain(await ports.sources(context), domain)
  const total = sources.length
  let progress = 0
  let bytes = 0
  context.progress({ progress, total, message: 'gathering resources' })

  const results = await pLimit(limits.concurrency).map(sources, async (source): Promise<GatheredServer | Failure> => {
    const { name, priority, domains, capabilities } = source
    const startedAt = ports.clock.monotonic()
    try {
      const read = await readServer(ports, source, timeoutMs, context)
      if (bytes + read.bytes > limits.bytesMax) throw sizeExceeded(limits.bytesMax)
      bytes += read.bytes
      const durationMs = Math.round(ports.clock.monotonic() - startedAt)
      ports.log.debug('gather-server', {
        server: name,
        resources: read.resources.length,
        bytes: read.bytes,
        durationMs,
      })
      return { name, priority, domains, capabilities, resources: read.resources, durationMs }
    } catch (error) {
      // The node's own limit is no failure of this server.
      if (!(error instanceof OperatingError) || error.code === 'overloaded') throw error
      return { server: name, code: error.code, message: error.message }
    } finally {
      context.progress({ progress: (progress += 1), total, message: `finished ${name}` })
    }
  })
  if (context.signal.aborted) throw new OperatingError('cancelled', 'the gather was cancelled')
  const failures = results.filter((result) => 'code' in result)
  const servers = results.filter((result) => 'name' in result)
  const resources = servers.reduce((sum, server) => sum + server.resources.length, 0)
  context.record({ servers: servers.map(({ name }) => name), failures: failures.length, resources, bytes })
  if (failures.length > 0) ports.reportFailures(failures)
  if (failures.length > 0 && failFast) throw gatherError(failures, '; set failFast to false to use the other servers')
  return { servers, failures }
}

export type GatherPorts = ReaderPorts & {
  readonly config: () => Pick<Config, 'gather' | 'orchestration'>
  /** The servers that the caller may use, in priority order. */
  readonly sources: (context: OperationContext) => Promise<readonly Source[]>
  readonly mayRead: (context: RequestContext, server: ServerName, uri: string) => boolean
  readonly reportFailures: (failures: readonly Failure[]) => void
  readonly log: Log
}

export type GatherInput = View<typeof resourceGather.input>
export type Gathered = View<typeof resourceGather.output>
type Failure = Gathered['failures'][number]

export function gatherError(failures: readonly Failure[], hint = ''): OperatingError {
  const code = failures.some((failure) => failure.code === 'connection-failed') ? 'connection-failed' : 'fetch-failed'
  const causes = failures.map(({ server, message }) => `${server} (${message})`).join(', ')
  return new OperatingError(code, `cannot gather resources from ${causes}${hint}`, {
    retry: 'after',
    details: { failures },
  })
}

const readsAtOnce = 16

function inDomain(sources: readonly Source[], domain: string | undefined): readonly Source[] {
  if (domain === undefined) return sources
  const matching = sources.filter(({ domains }) => domains.includes(domain))
  if (matching.length > 0) return matching
  const known = [...new Set(sources.flatMap(({ domains }) => domains))].sort().join(', ')
  const hint = known === '' ? 'set "domains" on a server' : `known domains: ${known}`
  throw new OperatingError('no-server', `no server has the domain ${quoted(domain)}; ${hint}`)
}

async function readServer(
  ports: GatherPorts,
  { name: server, hasResources, concurrencyMax }: Source,
  timeoutMs: number,
  { request, hold, signal: cancelled }: ActivityContext,
): Promise<{ readonly resources: readonly GatheredResource[]; readonly bytes: number }> {
  if (!hasResources) {
    // There is nothing to fetch, but a server that is down still fails the gather.
    const node = ports.calls.choose({ server, method: 'ping', params: toJsonText({}) })
    if (node instanceof OperatingError) throw new OperatingError('connection-failed', node.message)
    return { resources: [], bytes: 0 }
  }
  const controller = new AbortController()
  const reader = new ServerReader({
    ...ports,
    ...ports.config().gather,
    server,
    signal: controller.signal,
    hold,
    context: request,
    concurrency: Math.min(readsAtOnce, concurrencyMax),
    mayRead: (uri) => ports.mayRead(request, server, uri),
  })
  try {
    const resources = await within(reader.readAll(), { clock: ports.clock, ms: timeoutMs, cancelled })
    if (resources !== 'late') return { resources, bytes: reader.bytes }
    throw new OperatingError('fetch-failed', `timed out after ${timeoutMs} ms; see gather.timeoutMs`)
  } finally {
    controller.abort()
  }
}
