/**
 * The interface through which a node reaches everything outside itself for its servers: programs, HTTP servers,
 * sandboxes, and measurements of the resources that they use. `real-programs.ts` implements it. With a fake
 * implementation, running a server touches no process, file or socket.
 */
import type { ConfiguredServer } from '../../model/server/configured-server.ts'
import type { ServerName } from '../../model/ids.ts'
import type { SandboxSettings } from '../../model/server/sandbox.ts'
import type { Environment } from '../../net/http-client/proxy-settings.ts'
import type { ChildRecords } from '../../process/child/child-records.ts'
import type { ResourceWatch } from '../../process/resources/watch.ts'
import type { SandboxHost } from '../../process/sandbox/host.ts'
import type { SandboxSupport } from '../../process/sandbox/support.ts'
import type { LinkSource } from './connection/link.ts'
import type { HttpServerOptions } from './http/http-server.ts'
import type { StdioOptions } from './stdio/stdio-link.ts'
import type { Home } from '../../process/sandbox/homes.ts'
import type { ApiDocument } from '../../model/server/http-api.ts'
import type { ApiOptions } from './api/api-server.ts'

export type ApiLinks = (options: ApiOptions) => LinkSource

export type Programs = {
  /** The node's environment. */
  readonly env: Environment
  /** Each `open` starts one process, and reports its pid with `spawned`. `close` resolves once the process is gone. */
  stdio(program: Program): LinkSource
  http(server: HttpServerOptions): LinkSource
  /** Resolves with what stands in for `http` if the server is a plain HTTP API. */
  api(document: ApiDocument | null): Promise<ApiLinks>
  /** Why the program would not start, as far as that shows without starting it. */
  foreseeFailure(link: Program['link']): string | null
  /** The running processes, and the orphans of an earlier run of the node. */
  readonly records: ChildRecords
  /** Ends the server's processes at once. */
  kill(server: ServerName): void
  /** Measures the running processes, and keeps them from harming the node. */
  readonly resources: ResourceWatch
  /** The memory of the machine, or of the node's cgroup if that is less. */
  machineMemory(): number
  /** How long the node has been ready to run without getting a CPU, since it started. 0 if that is unknown. */
  cpuWaitMs(): number
  probeSandbox(): SandboxSupport
  /** Resolves with the `confine` of a sandboxed program. */
  confinement(settings: SandboxSettings, host: SandboxHost): Promise<Program['confine']>
  /** The directory that is the server's home in a sandbox. */
  homeOf(server: Pick<ConfiguredServer, 'name' | 'trustDomain' | 'account'>): string
  homes(): Promise<Home[]>
  removeEndedHomes(hasEnded: (account: string) => boolean): Promise<void>
  /** The variables that keep launchers such as npx in the node's home when a volume becomes the server's. */
  launcherHome(): Readonly<Record<string, string>>
  /** Keeps `~/.cache` on the node if the volume in that directory is the server's home, and excludes it. */
  linkCache(server: ConfiguredServer, volume: string): void
}

/**
 * `link` has every value filled in. `server.account` names the principal or account whose home the process gets, and
 * `server.sandbox` says whether it is confined.
 */
export type Program = Omit<StdioOptions, 'records' | 'resources' | 'startQueue'>
