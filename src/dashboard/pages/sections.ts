/** The sections of the dashboard, in the order of the navigation. */
import type { SectionGroup } from '../components/navigation.tsx'
import { AlertsPage } from './alerts.tsx'
import { AuditPage } from './audit.tsx'
import { CapacityPage } from './capacity.tsx'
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
      { path: 'workflows', icon: 'workflows', needs: 'workflow.list', Index: WorkflowsPage, Detail: WorkflowPage },
      { path: 'runs', icon: 'runs', needs: 'run.list', Index: RunsPage, Detail: RunPage },
    ],
  },
  {
    title: 'Monitor',
    sections: [
      { path: 'alerts', icon: 'warn', needs: 'alert.list', Index: AlertsPage },
      { path: 'history', icon: 'history', needs: 'history.show', Index: HistoryPage },
      { path: 'capacity', icon: 'capacity', needs: 'server.headroom', Index: CapacityPage },
      { path: 'audit', icon: 'audit', needs: 'audit.list', Index: AuditPage },
    ],
  },
  { title: 'Clients', isFolded: true, sections: [] },
  { title: 'Access', isFolded: true, sections: [] },
]
