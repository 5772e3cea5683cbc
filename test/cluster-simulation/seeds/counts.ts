/** `npm test` plays the first seeds, and `.ci/run` continues up to seed `ci`. */
export const seedCounts = { smoke: 2, ci: 18 }
