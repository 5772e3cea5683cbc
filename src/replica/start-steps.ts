/**
 * What a start does, in order. Each step takes the launch that the steps before it have prepared, and returns it with
 * its own part. A step that throws fails the start with its message, and the next attempt begins again with the first
 * step.
 *
 * The result is handed to the connections, which spawn the process or dial the URL, shake hands and fetch the listings.
 * A restart after a crash, and a waking, repeat only that, so they run exactly what the first start ran.
 */
import { unitVariables, type NamedUnits, type UnitNames } from '../mcp/calls/named-units.ts'
import { SandboxRefusal, type SandboxHost } from '../process/sandbox/host.ts'
import type { TokenSource } from '../mcp/upstream/http/token-source.ts'
import type { ProcessVolume, VolumeProvider } from '../mcp/upstream/stdio/volume-link.ts'
import type { Programs } from '../mcp/upstream/programs.ts'
import type { Launch } from '../mcp/upstream/upstreams.ts'
import type { ConfiguredServer } from '../model/server/configured-server.ts'
import { isPersonal, withCredentialValues } from '../model/server/credential-references.ts'
import { OperatingError } from '../model/operating-error.ts'
import { hasUserVolumes } from '../model/server/volume.ts'
import { assert } from '../std/assert.ts'
import type { Instance } from './instance.ts'
import { asksForGpu } from './spec.ts'
import { hasDocument, type ApiDocument } from '../model/server/http-api.ts'
import { volumeAccessOf } from '../model/server/volume-access.ts'
import { requireSendableHeaders } from '../model/server/sendable-headers.ts'
import { whenExclusive } from '../model/server/sharing.ts'

const startSteps: readonly StartStep[] = [
  checkedHeaders,
  packaged,
  httpApi,
  credentials,
  fencingToken,
  devices,
  volume,
  sandbox,
]

/** A step that does not concern the server returns the launch at once, so that it costs other servers nothing. */
type StartStep = (launch: Launch, context: StartContext) => Launch | Promise<Launch>

export type StartContext = StartProviders & {
  readonly instance: Instance
  readonly programs: Programs
  /** Shows the replica as `fetching` until `work` has ended. `what` completes "is fetching". */
  fetching<Result>(what: string, work: Promise<Result>): Promise<Result>
}

/** What the steps need from the node's features. */
export type StartProviders = {
  readonly tokensOf?: (server: ConfiguredServer) => TokenSource | undefined
  /** Without it, a launcher runs as it is written. */
  readonly packages?: PackageProvider
  /** Without it, an API with an OpenAPI document fails to start. */
  readonly documents?: { open(server: ConfiguredServer, restartedAt: number): Promise<ApiDocument> }
  /** Gets null if an API has answered a request, or else why it has not. */
  readonly onApiContact?: (server: string, failure: string | null) => void
  readonly volumes?: VolumeProvider
  readonly units?: NamedUnits | undefined
  /** Without it, a server with `sandbox` fails to start. */
  readonly sandboxHost?: SandboxHost
}

export type PackageProvider = {
  /** Resolves once this node has the server's package. It stays pending if the instance stops first. */
  prepare(server: ConfiguredServer, stopped: AbortSignal): Promise<Pick<Launch, 'server' | 'locate'>>
}

/** Runs the steps. The result is a promise only if a step had to wait. */
export function prepareLaunch(context: StartContext): Launch | Promise<Launch> {
  const { server, links, lookup } = context.instance.launched
  return startSteps.reduce<Launch | Promise<Launch>>(
    (launch, step) =>
      launch instanceof Promise ? launch.then((ready) => step(ready, context)) : step(launch, context),
    { server, links, lookup, secrets: [], tokens: undefined },
  )
}

/** Waits for the server's package. Every process then runs in a copy of it, in place of the launcher. */
function packaged(launch: Launch, context: StartContext): Launch | Promise<Launch> {
  const { server } = launch
  if (!server.package) return launch
  if (context.packages === undefined) {
    if (server.package.upload === undefined) return launch
    throw new OperatingError('bad-config', 'an uploaded package runs only on a node')
  }
  const preparing = context.packages.prepare(server, context.instance.traffic.stopped.signal)
  return context.fetching('its package', preparing).then((prepared) => ({ ...launch, ...prepared }))
}

/** Loads the code for plain HTTP APIs on first use, and the operations of the server's document. */
function httpApi(launch: Launch, context: StartContext): Launch | Promise<Launch> {
  const { server } = launch
  if (!server.api) return launch
  const serve = async (document: ApiDocument | null): Promise<Launch> => {
    const links = await context.programs.api(document)
    // Endpoints share no listing, because each URL hides the parameters that it sets.
    const sharesListing = isPersonal(server) && server.endpoints.length <= 1
    const onContact = (failure: string | null): void => context.onApiContact?.(server.name, failure)
    return { ...launch, apiLinks: (options) => links({ ...options, sharesListing, onContact }) }
  }
  if (!hasDocument(server.api)) return serve(null)
  if (context.documents === undefined)
    throw new OperatingError('bad-config', 'api.openapi needs a node; remove it, or use createNode')
  const { restartedAt, rolledAt } = context.instance.launched
  const opening = context.documents.open(server, Math.max(restartedAt, rolledAt))
  return context.fetching('its OpenAPI operations', opening).then(serve)
}

/** Without this check, a server with an invalid header would seem unreachable. */
function checkedHeaders(launch: Launch): Launch {
  requireSendableHeaders(launch.server)
  return launch
}

/** Fills in the shared credentials. A personal server gets each principal's when that principal connects. */
function credentials(launch: Launch, { tokensOf }: StartContext): Launch {
  const { server } = launch
  if (isPersonal(server)) return launch
  const secrets = Object.values(server.secrets ?? {})
  return { ...launch, server: withCredentialValues(server), secrets, tokens: tokensOf?.(server) }
}

/** An exclusive stdio server gets its epoch, and no per-session processes unless it asks for them. */
function fencingToken(launch: Launch, { instance }: StartContext): Launch {
  const { epoch } = instance.launched
  const { link, isolation } = launch.server
  if (epoch === 0 || link.kind !== 'stdio') return launch
  const env = { ...link.env, QUORATE_PLACEMENT_EPOCH: String(epoch) }
  const fenced = { isolation: whenExclusive(isolation), link: { ...link, env } }
  return { ...launch, server: { ...launch.server, ...fenced } }
}

/** Holds the replica's named units until it has stopped, also while it sleeps or restarts, and tells its processes. */
function devices(launch: Launch, context: StartContext): Launch | Promise<Launch> {
  const { name, link } = launch.server
  const { units: amounts } = context.instance.launched
  if (amounts === undefined) return launch
  assert(context.units !== undefined, 'only a node that names units gives a replica some')
  const told = (names: UnitNames): Launch =>
    link.kind === 'stdio'
      ? withLink(launch, {
          ...link,
          env: { ...link.env, ...unitVariables(names) },
          ...(names['gpu'] && { gpus: names['gpu'] }),
        })
      : launch
  const held = context.units.holdForReplica(name, amounts, context.instance.traffic.stopped.signal)
  if (!(held instanceof Promise)) return told(held)
  return context.fetching(`its ${Object.keys(amounts).join(' and ')}, which others still hold`, held).then(told)
}

function withLink(launch: Launch, link: ConfiguredServer['link']): Launch {
  return { ...launch, server: { ...launch.server, link } }
}

/** Every process of the server first waits until its directory holds the newest checkpoint. */
function volume(launch: Launch, context: StartContext): Launch {
  const { server } = launch
  const { volume: settings } = server
  const { volumes } = context
  if (!settings) return launch
  assert(volumes !== undefined, 'a server with a volume runs only on a node')
  const volumeOf = (owner: string | undefined): ProcessVolume => {
    const { bytesMax } = context.instance.spec.server.volume ?? settings
    // The earlier steps have rewritten the link, so the definition is read as its author wrote it.
    const access = volumeAccessOf(context.instance.spec.server)
    const own = volumes.forProcess({ ...server, volume: { ...settings, bytesMax } }, owner, access)
    // One user's wait is not the replica's.
    if (hasUserVolumes(server)) return own
    return { ...own, attach: (cancelled) => context.fetching('its volume', own.attach(cancelled)) }
  }
  return { ...launch, volume: volumeOf }
}

/** Loads the sandbox's code on first use, and confines every process of the server. */
function sandbox(launch: Launch, { sandboxHost, programs }: StartContext): Launch | Promise<Launch> {
  const { sandbox: settings, link } = launch.server
  if (!settings || link.kind !== 'stdio') return launch
  if (sandboxHost === undefined) throw new SandboxRefusal('this process cannot run sandboxes')
  // A personal server spawns nothing before its first call.
  const support = isPersonal(launch.server) ? sandboxHost.support() : null
  if (support?.bubblewrap === null) throw new SandboxRefusal(support.problem)
  const isUnnamed = link.gpus === undefined && asksForGpu(launch.server) && sandboxHost.offersGpus === true
  const given = isUnnamed ? withLink(launch, { ...link, gpus: 'all' }) : launch
  return programs.confinement(settings, sandboxHost).then((confine) => ({ ...given, confine }))
}
