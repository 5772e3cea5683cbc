import type { GossipDriver } from '../../cluster/gossip-driver/gossip-driver.ts'
import type { Config } from '../../config/schema.ts'
import { AutopilotDriver } from '../../features/cluster/membership/autopilot.ts'
import type { AutopilotDriverOptions } from '../../features/cluster/membership/autopilot.ts'
import { autopilotKey, encodeVerdict } from '../../features/cluster/membership/autopilot-views.ts'
import type { ConsensusHandle } from './consensus.ts'

/** Starts autopilot, which re-evaluates the voters whenever Raft or gossip reports a change. */
export function startAutopilot({ config, consensus, gossip, ...ports }: StartAutopilotOptions): AutopilotDriver {
  const { cluster } = consensus
  let gossiped = ''
  const autopilot = new AutopilotDriver({
    ...config.autopilot,
    votersMax: config.consensus.maxVoters,
    raft: () => consensus.status().raft,
    gossip,
    state: cluster.state,
    onVerdict(verdict) {
      const text = encodeVerdict(verdict)
      if (text !== gossiped) gossip.setState(autopilotKey, (gossiped = text))
    },
    ...ports,
  })
  const reconcile = (): void => autopilot.reconcile()
  consensus.onStatus(reconcile)
  consensus.onNews(reconcile)
  gossip.onMember(reconcile)
  autopilot.start()
  return autopilot
}

export type StartAutopilotOptions = Pick<
  AutopilotDriverOptions,
  'change' | 'isFetching' | 'links' | 'events' | 'clock' | 'random' | 'log'
> & {
  readonly config: Config
  readonly consensus: ConsensusHandle
  readonly gossip: GossipDriver
}
