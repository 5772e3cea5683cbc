/** Wires the reports on HTTP APIs that are down. */
import { OutageReporter, outagesKey, outageSubject } from '../../features/servers/apis/outages.ts'
import type { ServerFeatures } from '../../features/servers/local-servers.ts'
import { levelOf } from '../../model/cluster/feature-level.ts'
import type { Parts } from '../parts.ts'

export function wireApiOutages({
  node,
  servers,
  peers,
  cluster,
  clock,
}: Parts<'peers' | 'cluster' | 'servers'>): ServerFeatures['onApiContact'] {
  const reporter = new OutageReporter({
    gossip: peers.gossip,
    self: node,
    now: () => clock.now(),
    isEnabled: () => cluster.state.featureLevel >= levelOf.apiOutages,
  })
  peers.gossip.onChange((change) => {
    if (change.key === outagesKey) reporter.review()
  })
  return (server, failure) =>
    reporter.record(outageSubject(server, servers.registry.entries.get(server)?.revision), failure)
}
