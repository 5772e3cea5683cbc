/** The alerts whose conditions the health verdict reports. A view that shows the verdict need not repeat them. */
export const verdictRules: ReadonlySet<string> = new Set([
  'no_quorum',
  'node_down',
  'link_down',
  'server_down',
  'server_calls_failing',
  'data_at_risk',
  'volume_failing',
  'volume_full',
  'resource_exhaustion',
  'disk_slow',
])
