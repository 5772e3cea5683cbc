import { installMutants } from './cli/install/mutants.ts'
import { autopilotMutants } from './integration/cluster/autopilot/mutants.ts'
import { gossipMutants } from './cluster/gossip/mutants.ts'
import { mutants as raftMutants } from './consensus-simulation/mutants/mutants.ts'

export const allMutants = [...raftMutants, ...gossipMutants, ...autopilotMutants, ...installMutants]
