/** The seeds are in two files, so that two workers share them. */
import { seedsOf } from '../../seeds.ts'
import { seedCounts } from './counts.ts'
import { testSeeds } from './player.ts'

const seeds = seedsOf(seedCounts.ci - seedCounts.smoke, seedCounts.smoke + 1)
testSeeds(seeds.filter((seed) => seed % 2 === 1))
