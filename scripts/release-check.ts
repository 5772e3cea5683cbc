/** Runs the parts of the release check that the arguments name, or all of them. `--list` prints their names. */
import { releaseParts } from '../test/release-parts.ts'
import { runParts } from './lib/parts.ts'

process.exitCode = runParts(releaseParts, process.argv.slice(2))
