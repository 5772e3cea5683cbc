/**
 * The operations that the dashboard uses. Only their types are imported, which keeps zod out of the page; a test compares
 * the routes with the node's OpenAPI document.
 */
import type { z } from 'zod'
import type * as access from '../../features/security/access/operations.ts'
import type * as alerts from '../../features/observability/alerts/operations.ts'
import type * as approvals from '../../features/security/approvals/operations.ts'
import type * as audit from '../../features/security/audit/operations.ts'
import type * as backup from '../../features/cluster/backup/operations.ts'
import type * as calls from '../../features/observability/calls/operations.ts'
import type * as logs from '../../features/observability/logs/operations.ts'
import type * as credentials from '../../features/security/credentials/named/operations.ts'
import type * as files from '../../features/workflows/files/operations.ts'
import type * as groups from '../../features/clients/groups/operations.ts'
import type * as history from '../../features/observability/history/operations.ts'
import type * as invitations from '../../features/security/invitations/operations.ts'
import type * as kv from '../../features/kv/operations.ts'
import type * as managed from '../../features/managed/operations.ts'
import type * as membership from '../../features/cluster/membership/operations.ts'
import type * as monitoring from '../../features/observability/status/operations.ts'
import type { Result } from '../../operations/operation.ts'
import type * as logins from '../../features/security/credentials/operations.ts'
import type * as grants from '../../features/security/authorization-server/operations.ts'
import type * as people from '../../features/security/people/operations.ts'
import type * as offer from '../../features/clients/offer/operations.ts'
import type * as personal from '../../features/security/credentials/personal/operations.ts'
import type * as placement from '../../features/servers/placement/operations.ts'
import type * as policies from '../../features/security/policies/operations.ts'
import type * as resources from '../../features/clients/resources/operations.ts'
import type * as routing from '../../features/servers/routing/operations.ts'
import type * as servers from '../../features/servers/management/operations.ts'
import type * as rollouts from '../../features/servers/rollout/operations.ts'
import type * as sessions from '../../features/clients/sessions/operations.ts'
import type * as settings from '../../features/settings/operations.ts'
import type * as signIn from '../../features/security/sign-in/operations.ts'
import type * as tools from '../../features/clients/tools/operations.ts'
import type * as serverFiles from '../../features/servers/files/operations.ts'
import type * as uploads from '../../features/servers/packages/upload/operations.ts'
import type * as usage from '../../features/observability/usage/operations.ts'
import type * as workflows from '../../features/workflows/operations.ts'

/** The fields that do not travel where the method suggests. */
type Locations = {
  readonly query?: readonly string[]
  /** The field whose text or file is the whole body. The other fields then travel in the query. */
  readonly text?: string
  readonly ifMatch?: string
}
type Route<Declaration> = Locations & {
  readonly method: string
  readonly path: string
  readonly declaration?: Declaration
}

function route<Declaration>(method: string, path: string, locations?: Locations): Route<Declaration> {
  return { method, path, ...locations }
}

const drainRequest = { query: ['dryRun', 'force'] }
const serverChange = { query: ['dryRun', 'ifRevision'] }

export const operations = {
  'alert.list': route<typeof alerts.alertList>('GET', '/v1/alerts'),
  'approval.approve': route<typeof approvals.approvalApprove>('POST', '/v1/approvals/{id}/approve'),
  'approval.list': route<typeof approvals.approvalList>('GET', '/v1/approvals'),
  'approval.reject': route<typeof approvals.approvalReject>('POST', '/v1/approvals/{id}/reject'),
  'approval.show': route<typeof approvals.approvalShow>('GET', '/v1/approvals/{id}'),
  'audit.list': route<typeof audit.auditList>('GET', '/v1/audit'),
  'audit.verify': route<typeof audit.auditVerify>('GET', '/v1/audit/verify'),
  'auth.whoami': route<typeof access.authWhoami>('GET', '/v1/whoami'),
  'call.list': route<typeof calls.callList>('GET', '/v1/calls'),
  'call.show': route<typeof calls.callShow>('GET', '/v1/calls/{id}'),
  'offer.show': route<typeof offer.offerShow>('GET', '/v1/offer'),
  'client.setup': route<typeof invitations.clientSetup>('GET', '/v1/client-setup'),
  'cluster.events': route<typeof monitoring.clusterEvents>('GET', '/v1/events'),
  'cluster.status': route<typeof monitoring.clusterStatus>('GET', '/v1/status'),
  'connection.list': route<typeof personal.connectionList>('GET', '/v1/connections'),
  'credential.deletePersonal': route<typeof personal.personalCredentialDelete>('DELETE', '/v1/credentials/{name}'),
  'credential.setPersonal': route<typeof personal.personalCredentialSet>('PUT', '/v1/credentials/{name}', {
    query: ['personal'],
  }),
  'credential.delete': route<typeof credentials.credentialDelete>('DELETE', '/v1/credentials/{name}'),
  'credential.list': route<typeof credentials.credentialList>('GET', '/v1/credentials'),
  'credential.set': route<typeof credentials.credentialSet>('PUT', '/v1/credentials/{name}'),
  'grant.list': route<typeof grants.grantList>('GET', '/v1/grants'),
  'grant.revoke': route<typeof grants.grantRevoke>('DELETE', '/v1/grants/{id}'),
  'group.apply': route<typeof groups.groupApply>('PUT', '/v1/groups/{name}', { text: 'definition' }),
  'group.delete': route<typeof groups.groupDelete>('DELETE', '/v1/groups/{name}'),
  'group.list': route<typeof groups.groupList>('GET', '/v1/groups'),
  'group.show': route<typeof groups.groupShow>('GET', '/v1/groups/{name}'),
  'usage.show': route<typeof usage.usageShow>('GET', '/v1/usage'),
  'history.show': route<typeof history.historyShow>('GET', '/v1/history'),
  'invitation.accept': route<typeof invitations.invitationAccept>('POST', '/v1/invitation/accept'),
  'invitation.create': route<typeof invitations.invitationCreate>('POST', '/v1/invitations'),
  'invitation.list': route<typeof invitations.invitationList>('GET', '/v1/invitations'),
  'invitation.preview': route<typeof invitations.invitationPreview>('POST', '/v1/invitation/preview'),
  'invitation.revoke': route<typeof invitations.invitationRevoke>('DELETE', '/v1/invitations/{name}'),
  'key.create': route<typeof access.keyCreate>('POST', '/v1/keys'),
  'key.holdings': route<typeof access.keyHoldings>('GET', '/v1/keys/{name}/holdings'),
  'key.list': route<typeof access.keyList>('GET', '/v1/keys'),
  'key.revoke': route<typeof access.keyRevoke>('DELETE', '/v1/keys/{name}'),
  'key.rotate': route<typeof access.keyRotate>('POST', '/v1/keys/{name}/rotate'),
  'key.update': route<typeof access.keyUpdate>('PATCH', '/v1/keys/{name}'),
  'kv.delete': route<typeof kv.kvDelete>('DELETE', '/v1/kv/{key}', { ifMatch: 'ifRevision' }),
  'kv.list': route<typeof kv.kvList>('GET', '/v1/kv'),
  'kv.put': route<typeof kv.kvPut>('PUT', '/v1/kv/{key}', { text: 'value', ifMatch: 'ifRevision' }),
  'login.begin': route<typeof signIn.loginBegin>('POST', '/v1/login'),
  'login.end': route<typeof signIn.loginEnd>('POST', '/v1/login/end'),
  'login.finish': route<typeof signIn.loginFinish>('PUT', '/v1/login'),
  'login.refresh': route<typeof signIn.loginRefresh>('POST', '/v1/login/refresh'),
  'login.show': route<typeof signIn.loginShow>('GET', '/v1/login'),
  'node.drain': route<typeof membership.nodeDrain>('POST', '/v1/nodes/{id}/drain', drainRequest),
  'node.leave': route<typeof membership.nodeLeave>('POST', '/v1/nodes/{id}/leave', drainRequest),
  'node.remove': route<typeof membership.nodeRemove>('DELETE', '/v1/nodes/{id}'),
  'node.logs': route<typeof logs.nodeLogs>('GET', '/v1/nodes/{id}/logs'),
  'node.undrain': route<typeof membership.nodeUndrain>('DELETE', '/v1/nodes/{id}/drain'),
  'managed.list': route<typeof managed.managedList>('GET', '/v1/managed'),
  'person.list': route<typeof people.personList>('GET', '/v1/people'),
  'person.readmit': route<typeof people.personReadmit>('POST', '/v1/people/{id}/readmit'),
  'person.remove': route<typeof people.personRemove>('DELETE', '/v1/people/{id}'),
  'person.show': route<typeof people.personShow>('GET', '/v1/people/{id}'),
  'policy.list': route<typeof policies.policyList>('GET', '/v1/policies'),
  'prompt.get': route<typeof resources.promptGet>('POST', '/v1/prompts/{name}/get'),
  'prompt.list': route<typeof tools.promptList>('GET', '/v1/prompts'),
  'raft.transfer': route<typeof membership.raftTransfer>('POST', '/v1/raft/transfer'),
  'resource.list': route<typeof tools.resourceList>('GET', '/v1/resources'),
  'resource.read': route<typeof resources.resourceRead>('POST', '/v1/resources/read'),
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
  'server.allow': route<typeof servers.serverAllow>('POST', '/v1/servers/{name}/allow'),
  'server.authorize': route<typeof logins.serverAuthorize>('PUT', '/v1/servers/{name}/login'),
  'server.login': route<typeof logins.serverLogin>('POST', '/v1/servers/{name}/login'),
  'server.logout': route<typeof logins.serverLogout>('DELETE', '/v1/servers/{name}/login'),
  'server.headroom': route<typeof placement.serverHeadroom>('GET', '/v1/placement/headroom'),
  'server.history': route<typeof rollouts.serverHistory>('GET', '/v1/servers/{name}/versions'),
  'server.list': route<typeof servers.serverList>('GET', '/v1/servers'),
  'server.logs': route<typeof servers.serverLogs>('GET', '/v1/servers/{name}/logs'),
  'server.read': route<typeof serverFiles.serverRead>('POST', '/v1/server-files'),
  'server.remove': route<typeof servers.serverRemove>('DELETE', '/v1/servers/{name}'),
  'server.restart': route<typeof servers.serverRestart>('POST', '/v1/servers/{name}/restart'),
  'server.rollback': route<typeof servers.serverRollback>('POST', '/v1/servers/{name}/rollback', serverChange),
  'server.show': route<typeof servers.serverShow>('GET', '/v1/servers/{name}'),
  'server.update': route<typeof servers.serverUpdate>('PATCH', '/v1/servers/{name}', {
    query: [...serverChange.query, 'allowNamedHosts'],
  }),
  'server.upload': route<typeof uploads.serverUpload>('POST', '/v1/packages', { text: 'archive' }),
  'session.close': route<typeof sessions.sessionClose>('DELETE', '/v1/sessions/{id}'),
  'session.list': route<typeof sessions.sessionList>('GET', '/v1/sessions'),
  'snapshot.save': route<typeof backup.snapshotSave>('GET', '/v1/snapshot'),
  'token.create': route<typeof membership.tokenCreate>('POST', '/v1/tokens'),
  'token.list': route<typeof membership.tokenList>('GET', '/v1/tokens'),
  'token.revoke': route<typeof membership.tokenRevoke>('DELETE', '/v1/tokens/{id}'),
  'tool.call': route<typeof tools.toolCall>('POST', '/v1/tools/{name}/call'),
  'tool.list': route<typeof tools.toolList>('GET', '/v1/tools'),
  'tool.search': route<typeof tools.toolSearch>('GET', '/v1/tools'),
  'tool.show': route<typeof tools.toolShow>('GET', '/v1/tools/{name}'),
  'settings.show': route<typeof settings.settingsShow>('GET', '/v1/settings'),
  'workflow.apply': route<typeof workflows.workflowApply>('PUT', '/v1/workflows/{name}', { text: 'definition' }),
  'workflow.delete': route<typeof workflows.workflowDelete>('DELETE', '/v1/workflows/{name}'),
  'workflow.list': route<typeof workflows.workflowList>('GET', '/v1/workflows'),
  'workflow.pause': route<typeof workflows.workflowPause>('POST', '/v1/workflows/{name}/pause'),
  'workflow.plan': route<typeof workflows.workflowPlan>('GET', '/v1/workflows/{name}/plan'),
  'workflow.resume': route<typeof workflows.workflowResume>('POST', '/v1/workflows/{name}/resume'),
  'workflow.run': route<typeof workflows.workflowRun>('POST', '/v1/workflows/{name}/runs'),
  'workflow.show': route<typeof workflows.workflowShow>('GET', '/v1/workflows/{name}'),
  'workflow.validate': route<typeof workflows.workflowValidate>('POST', '/v1/workflows/{name}/validate', {
    text: 'definition',
  }),
}

export type OperationName = keyof typeof operations

/** Whether the operation needs no credential. */
export function isPublic(name: OperationName): boolean {
  return /^(?:login\.|invitation\.(?:preview|accept))/.test(name)
}

type Declared<Name extends OperationName> = NonNullable<(typeof operations)[Name]['declaration']>
export type Input<Name extends OperationName> = z.input<Declared<Name>['input']>
export type Output<Name extends OperationName> = Result<Declared<Name>['output']>

export type Status = Output<'cluster.status'>
export type Member = Status['members'][number]
export type Server = Output<'server.list'>['servers'][number]
export type ServerDetail = Output<'server.show'>
export type Run = Output<'run.show'>
export type Step = Run['steps'][string]
export type Task = NonNullable<Step['items']>[number]
export type History = Output<'history.show'>
export type Series = History['series'][number]
export type Alert = Output<'alert.list'>['alerts'][number]
