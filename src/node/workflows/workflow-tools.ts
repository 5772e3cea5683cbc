/** Mounts the server of exposed workflows for as long as there are any. */
import { inProcessServer } from '../../features/servers/registry/in-process-server.ts'
import { ExposedServer } from '../../features/workflows/service/exposed-server.ts'
import type { WorkflowServices } from '../../features/workflows/service/index.ts'
import { inProcessLinks } from '../../mcp/upstream/connection/in-process-link.ts'
import { workflowServerName as name } from '../../model/server/builtin-server.ts'
import type { Parts } from '../parts.ts'
import { startingToolOf } from '../../model/server/result-tool.ts'
import { FirstWaits } from '../../features/workflows/service/first-waits.ts'

const callTimeoutMs = 24 * 3_600_000

export type WorkflowTools = { isServer(server: string): boolean; stop(): void }

export function exposeWorkflows(
  {
    servers,
    config,
    version,
    operations,
    access,
    catalog,
    calls,
    clock,
    log,
  }: Parts<'calls' | 'catalog' | 'operations' | 'access' | 'servers'>,
  services: WorkflowServices,
): WorkflowTools {
  const { state } = services.runtime.options
  const server = new ExposedServer(
    services,
    { name, version },
    {
      operations,
      access,
      mayStart: (workflow, call) =>
        startingToolOf(name, catalog.current().servers.get(name)?.tools.find(workflow)) === undefined &&
        access.mayCall(call),
    },
  )
  let isMounted = false
  function reconcile(): void {
    const isWanted = state.tables.workflows.values().some(({ expose }) => expose)
    if (isWanted === isMounted) return server.toolsChanged()
    const holder = servers.registry.entries.get(name)
    const isNameTaken = servers.registry.own(name) !== undefined || (holder?.source ?? 'mounted') !== 'mounted'
    if (isWanted && isNameTaken)
      return log.warn('workflows-not-exposed', { reason: `another server is named "${name}"; rename it` })
    isMounted = isWanted
    const settings = { isolation: 'shared', timeoutMs: callTimeoutMs }
    if (isWanted) servers.mount(inProcessServer(name, config.orchestration, settings), inProcessLinks(server.accept))
    else void servers.unmount(name)
  }
  reconcile()
  const isServer = (other: string): boolean => isMounted && other === name
  const waits = new FirstWaits(state.tables)
  calls.findWaitsWith((call, outcome, begunAt) =>
    isServer(call.server) ? waits.ofCall(call, outcome, begunAt) : undefined,
  )
  const stop = state.watch(({ keys }) => {
    if (keys.workflows.size > 0) reconcile()
    if (isMounted) for (const key of keys.tasks) waits.taskChanged(key, clock.monotonic())
  })
  return { isServer, stop }
}
