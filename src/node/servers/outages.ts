/** Wires the reports on HTTP APIs that are down, and on servers whose calls all fail. */
import { apiOutageRule } from '../../features/servers/apis/outages.ts'
import type { ServerFeatures } from '../../features/servers/local-servers.ts'
import { failingCallsRule, recordToolOutcomes } from '../../features/servers/outages/failing-calls.ts'
import { OutageReporter } from '../../features/servers/outages/reporter.ts'
import { outageSubject, type OutageRule } from '../../features/servers/outages/reports.ts'
import type { Execute } from '../../mcp/calls/stages.ts'
import type { Stage } from '../../std/stage.ts'
import type { Parts } from '../parts.ts'

type OutageParts = Parts<'peers' | 'servers'>

export function wireApiOutages(parts: OutageParts): ServerFeatures['onApiContact'] {
  const reporter = startReporter(parts, apiOutageRule)
  return (server, failure) => {
    const subject = outageSubject(server, parts.servers.registry.entries.get(server)?.revision)
    if (failure === null) reporter.succeeded(subject)
    else reporter.failed(subject, failure)
  }
}

export function wireFailingCalls(parts: OutageParts): Stage<Execute> {
  const reporter = startReporter(parts, failingCallsRule)
  const subjectOf = (server: string): string | undefined => {
    const entry = parts.servers.registry.entries.get(server)
    return entry && outageSubject(server, entry.revision)
  }
  return recordToolOutcomes(reporter, subjectOf, parts.clock)
}

function startReporter({ node, peers, clock }: OutageParts, rule: OutageRule): OutageReporter {
  const reporter = new OutageReporter(rule, {
    gossip: peers.gossip,
    self: node,
    now: () => clock.now(),
  })
  peers.gossip.onChange(({ key }) => {
    if (key === rule.gossipKey) reporter.review()
  })
  return reporter
}
