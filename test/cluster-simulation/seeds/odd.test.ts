/** The seeds are in two files, so that two workers share them. */
import { byTier, shard } from '../../suite.ts'
import { seedCounts } from './counts.ts'
import { testSeeds } from './player.ts'

const count = byTier(seedCounts.quick, seedCounts.ci, seedCounts.soak)
// `.ci/run` has played the first seeds in `npm test`.
const played = byTier(0, seedCounts.quick, 0)
testSeeds(shard(Array.from({ length: count / 2 }, (_, at) => 2 * at + 1).filter((seed) => seed > played)))
