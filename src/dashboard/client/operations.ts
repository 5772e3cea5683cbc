/**
 * The operations that the dashboard uses. Only their types are imported, which keeps zod out of the page; a test compares
 * the routes with the node's OpenAPI document.
 */
import type { z } from 'zod'
import type * as access from '../../features/security/access/operations.ts'
import type * as alerts from '../../features/observability/alerts/operations.ts'
import type * as audit from '../../features/security/audit/operations.ts'
import type * as files from '../../features/workflows/files/operations.ts'
import type * as history from '../../features/observability/history/operations.ts'
import type * as membership from '../../features/cluster/membership/operations.ts'
import type * as monitoring from '../../features/observability/status/operations.ts'
import type { Result } from '../../operations/operation.ts'
import type * as placement from '../../features/servers/placement/operations.ts'
import type * as routing from '../../features/servers/routing/operations.ts'
import type * as servers from '../../features/servers/registry/operations.ts'
import type * as rollouts from '../../features/servers/rollout/operations.ts'
import type * as tools from '../../features/clients/tools/operations.ts'
import type * as workflows from '../../features/workflows/operations.ts'

type Route<Declaration> = { readonly method: string; readonly path: string; readonly declaration?: Declaration }

function route<Declaration>(method: string, path: string): Route<Declaration> {
  return { method, path }
}

export const operations = {
  'alert.list': route<typeof alerts.alertList>('GET', '/v1/alerts'),
  'audit.list': route<typeof audit.auditList>('GET', '/v1/audit'),
  'audit.verify': route<typeof audit.auditVerify>('GET', '/v1/audit/verify'),
  'auth.whoami': route<typeof access.authWhoami>('GET', '/v1/whoami'),
  'cluster.events': route<typeof monitoring.clusterEvents>('GET', '/v1/events'),
  'cluster.status': route<typeof monitoring.clusterStatus>('GET', '/v1/status'),
  'history.show': route<typeof history.historyShow>('GET', '/v1/history'),
  'node.drain': route<typeof membership.nodeDrain>('POST', '/v1/nodes/{id}/drain'),
  'node.undrain': route<typeof membership.nodeUndrain>('DELETE', '/v1/nodes/{id}/drain'),
  'routing.show': route<typeof routing.routingShow>('GET', '/v1/routing/servers/{name}'),
  'run.list': route<typeof workflows.runList>('GET', '/v1/runs'),
  'run.show': route<typeof workflows.runShow>('GET', '/v1/runs/{id}'),
  'run.step': route<typeof workflows.runStep>('GET', '/v1/runs/{id}/steps/{step}'),
  'run.download': route<typeof files.runDownload>('GET', '/v1/runs/{id}/steps/{step}/files/{name}'),
  'run.approve': route<typeof workflows.runApprove>('POST', '/v1/runs/{id}/approve'),
  'run.cancel': route<typeof workflows.runCancel>('POST', '/v1/runs/{id}/cancel'),
  'run.pause': route<typeof workflows.runPause>('POST', '/v1/runs/{id}/pause'),
  'run.reject': route<typeof workflows.runReject>('POST', '/v1/runs/{id}/reject'),
  'run.resolve': route<typeof workflows.runResolve>('POST', '/v1/runs/{id}/resolve'),
  'run.signal': route<typeof workflows.runSignal>('POST', '/v1/runs/{id}/signal'),
  'run.resume': route<typeof workflows.runResume>('POST', '/v1/runs/{id}/resume'),
  'run.terminate': route<typeof workflows.runTerminate>('POST', '/v1/runs/{id}/terminate'),
  'run.retry': route<typeof workflows.runRetry>('POST', '/v1/runs/{id}/retry'),
  'server.add': route<typeof servers.serverAdd>('POST', '/v1/servers'),
  'server.headroom': route<typeof placement.serverHeadroom>('GET', '/v1/placement/headroom'),
  'server.history': route<typeof rollouts.serverHistory>('GET', '/v1/servers/{name}/versions'),
  'server.list': route<typeof servers.serverList>('GET', '/v1/servers'),
  'server.logs': route<typeof servers.serverLogs>('GET', '/v1/servers/{name}/logs'),
  'server.remove': route<typeof servers.serverRemove>('DELETE', '/v1/servers/{name}'),
  'server.restart': route<typeof servers.serverRestart>('POST', '/v1/servers/{name}/restart'),
  'server.rollback': route<typeof servers.serverRollback>('POST', '/v1/servers/{name}/rollback'),
  'server.show': route<typeof servers.serverShow>('GET', '/v1/servers/{name}'),
  'server.update': route<typeof servers.serverUpdate>('PATCH', '/v1/servers/{name}'),
  'tool.call': route<typeof tools.toolCall>('POST', '/v1/tools/{name}/call'),
  'tool.list': route<typeof tools.toolList>('GET', '/v1/tools'),
  'tool.search': route<typeof tools.toolSearch>('GET', '/v1/tools'),
  'tool.show': route<typeof tools.toolShow>('GET', '/v1/tools/{name}'),
  'workflow.list': route<typeof workflows.workflowList>('GET', '/v1/workflows'),
  'workflow.plan': route<typeof workflows.workflowPlan>('GET', '/v1/workflows/{name}/plan'),
  'workflow.run': route<typeof workflows.workflowRun>('POST', '/v1/workflows/{name}/runs'),
  'workflow.show': route<typeof workflows.workflowShow>('GET', '/v1/workflows/{name}'),
}

export type OperationName = keyof typeof operations
type Declared<Name extends OperationName> = NonNullable<(typeof operations)[Name]['declaration']>
export type Input<Name extends OperationName> = z.input<Declared<Name>['input']>
export type Output<Name extends OperationName> = Result<Declared<Name>['output']>

export type Status = Output<'cluster.status'>
export type Member = Status['members'][number]
export type Server = Output<'server.list'>['servers'][number]
export type Run = Output<'run.show'>
export type Step = Run['steps'][string]
export type Task = NonNullable<Step['items']>[number]
export type History = Output<'history.show'>
export type Series = History['series'][number]
export type Alert = Output<'alert.list'>['alerts'][number]
