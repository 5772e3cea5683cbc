import type { GossipDriver } from '../cluster/gossip-driver/gossip-driver.ts'
import type { Config } from '../config/schema.ts'
import { AutopilotDriver } from '../features/cluster/membership/autopilot.ts'
import type { AutopilotDriverOptions } from '../features/cluster/membership/autopilot.ts'
import type { Agreement } from './consensus.ts'

/** Starts autopilot, which re-evaluates the voters whenever Raft or gossip reports a change. */
export function startAutopilot({ config, agreement, gossip, ...ports }: StartAutopilotOptions): AutopilotDriver {
  const { cluster } = agreement
  const autopilot = new AutopilotDriver({
    ...config.autopilot,
    votersMax: config.consensus.maxVoters,
    raft: () => agreement.status().raft,
    gossip,
    state: cluster.state,
    change: (...change) => cluster.change(...change),
    ...ports,
  })
  const look = (): void => autopilot.look()
  agreement.onStatus(look)
  agreement.onNews(look)
  gossip.onMember(look)
  autopilot.start()
  return autopilot
}

export type StartAutopilotOptions = Pick<AutopilotDriverOptions, 'events' | 'clock' | 'random' | 'log'> & {
  readonly config: Config
  readonly agreement: Agreement
  readonly gossip: GossipDriver
}
