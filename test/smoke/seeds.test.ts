/** The first seeds of the cluster simulator. */
import { seedCounts } from '../cluster-simulation/seeds/counts.ts'
import { testSeeds } from '../cluster-simulation/seeds/player.ts'
import { seedsOf } from '../seeds.ts'

testSeeds(seedsOf(seedCounts.smoke))
