/** The sections of the dashboard, in the order of the navigation. */
import type { SectionGroup } from '../components/navigation.tsx'
import { ConnectionsPage } from './access/connections.tsx'
import { CredentialsPage } from './access/credentials.tsx'
import { KeysPage } from './access/keys.tsx'
import { PeoplePage, PersonPage } from './access/people.tsx'
import { SettingsPage } from './access/settings.tsx'
import { SetupPage } from './access/setup.tsx'
import { TokensPage } from './access/tokens.tsx'
import { AlertsPage } from './alerts.tsx'
import { ApprovalPage, ApprovalsPage } from './approvals.tsx'
import { AuditPage } from './audit.tsx'
import { CallPage } from './calls/call.tsx'
import { CallsPage } from './calls/list.tsx'
import { CapacityPage } from './capacity.tsx'
import { GroupPage, GroupsPage } from './clients/groups.tsx'
import { KvPage } from './clients/kv.tsx'
import { PromptPage, PromptsPage } from './clients/prompts.tsx'
import { ResourcePage, ResourcesPage } from './clients/resources.tsx'
import { SessionsPage } from './clients/sessions.tsx'
import { HistoryPage } from './history.tsx'
import { NodePage, NodesPage } from './nodes.tsx'
import { OverviewPage } from './overview/overview.tsx'
import { RunsPage } from './runs/list.tsx'
import { RunPage } from './runs/run.tsx'
import { WorkflowPage, WorkflowsPage } from './runs/workflows.tsx'
import { ServersPage } from './servers/list.tsx'
import { ServerPage } from './servers/server.tsx'
import { ToolsPage } from './tools/list.tsx'
import { ToolPage } from './tools/tool.tsx'
import { UsagePage } from './usage.tsx'

export const sectionGroups: readonly SectionGroup[] = [
  {
    title: 'Cluster',
    sections: [
      { path: 'overview', icon: 'overview', needs: 'cluster.status', Index: OverviewPage },
      { path: 'nodes', icon: 'cluster', needs: 'cluster.status', Index: NodesPage, Detail: NodePage },
      { path: 'servers', icon: 'servers', needs: 'server.list', Index: ServersPage, Detail: ServerPage },
    ],
  },
  {
    title: 'Work',
    sections: [
      { path: 'tools', icon: 'tools', needs: 'tool.list', Index: ToolsPage, Detail: ToolPage },
      {
        path: 'workflows',
        icon: 'workflows',
        needs: ['workflow.list', 'workflow.startable'],
        Index: WorkflowsPage,
        Detail: WorkflowPage,
      },
      { path: 'runs', icon: 'runs', needs: 'run.list', Index: RunsPage, Detail: RunPage },
      { path: 'approvals', icon: 'approvals', needs: 'approval.list', Index: ApprovalsPage, Detail: ApprovalPage },
    ],
  },
  {
    title: 'Monitor',
    sections: [
      { path: 'calls', icon: 'calls', needs: 'call.list', Index: CallsPage, Detail: CallPage },
      { path: 'alerts', icon: 'warn', needs: 'alert.list', Index: AlertsPage },
      { path: 'history', icon: 'history', needs: 'history.show', Index: HistoryPage },
      { path: 'usage', icon: 'usage', needs: 'usage.show', Index: UsagePage },
      { path: 'capacity', icon: 'capacity', needs: 'server.headroom', Index: CapacityPage },
      { path: 'audit', icon: 'audit', needs: 'audit.list', Index: AuditPage },
    ],
  },
  {
    title: 'Clients',
    isFolded: true,
    sections: [
      { path: 'groups', icon: 'groups', needs: 'group.list', Index: GroupsPage, Detail: GroupPage },
      { path: 'resources', icon: 'resources', needs: 'resource.list', Index: ResourcesPage, Detail: ResourcePage },
      { path: 'prompts', icon: 'prompts', needs: 'prompt.list', Index: PromptsPage, Detail: PromptPage },
      { path: 'sessions', icon: 'sessions', needs: 'session.list', Index: SessionsPage },
      { path: 'kv', title: 'Key-value data', icon: 'data', needs: 'kv.list', Index: KvPage },
    ],
  },
  {
    title: 'Access',
    isFolded: true,
    sections: [
      {
        path: 'setup',
        title: 'Set up a client',
        icon: 'tools',
        needs: 'client.setup',
        Index: SetupPage,
        Detail: SetupPage,
      },
      {
        path: 'connections',
        icon: 'connections',
        needs: 'connection.list',
        Index: ConnectionsPage,
        Detail: ConnectionsPage,
      },
      { path: 'people', icon: 'sessions', needs: 'person.list', Index: PeoplePage, Detail: PersonPage },
      { path: 'keys', title: 'API keys', icon: 'keys', needs: 'key.list', Index: KeysPage },
      { path: 'settings', title: 'Roles and settings', icon: 'settings', needs: 'settings.show', Index: SettingsPage },
      { path: 'tokens', title: 'Join tokens', icon: 'tokens', needs: 'token.list', Index: TokensPage },
      // Every role may list credentials, but only one that can read the cluster sees the shared ones.
      { path: 'credentials', icon: 'credentials', needs: 'server.list', Index: CredentialsPage },
    ],
  },
]
