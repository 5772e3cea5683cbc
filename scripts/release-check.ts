/** Runs the parts of the release check that the arguments name, or all of them. `--list` prints their names. */
import { releaseParts } from '../test/release-parts.ts'
import { runParts } from './lib/parts.ts'

// These would leave tests out.
for (const name of ['TEST_SEED', 'UPGRADE_FROM', 'PUBLISHED_ONLY', 'PUBLISHED_FAILOVER']) delete process.env[name]

process.exitCode = runParts(releaseParts, process.argv.slice(2))
