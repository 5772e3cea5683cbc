/** Builds `quorate-VERSION-linux-ARCH.tar.gz`, which runs on a machine without Node.js. */
import { mkdtempSync, rmSync, statSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { describeError } from '../src/model/operating-error.ts'
import { packArchive, stageArchive } from './lib/archive.ts'
import { supportWarning } from './lib/archive/runtime.ts'
import { commandLine } from './lib/command-line.ts'

const { out } = commandLine('archive', 'Pack this build, with the Node.js that runs this script, into one file.')
  .option('--out <folder>', 'where to write the archive and its SHA-256', '.')
  .parse()
  .opts<{ out: string }>()

const stage = mkdtempSync(path.join(tmpdir(), 'quorate-archive-'))
process.once('exit', () => rmSync(stage, { recursive: true, force: true }))
process.once('SIGINT', () => process.exit(130))
const warning = supportWarning(process.versions.node, Date.now())
if (warning !== null) console.error(`warning: ${warning}`)
try {
  const file = packArchive(stageArchive(stage), out)
  console.error(`wrote ${(statSync(file).size / 1e6).toFixed(1)} MB with Node.js ${process.versions.node}`)
  console.log(`${file}\n${file}.sha256`)
} catch (error) {
  console.error(`error: ${describeError(error)}`)
  process.exitCode = 1
}
