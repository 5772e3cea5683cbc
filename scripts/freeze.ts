/**
 * Freezes a release: `npm run freeze -- COMMIT` adds it to the list of releases, builds it, and records its data, names,
 * expressions and examples in test/fixtures/releases/COMMIT/. They replace the names and examples of the release
 * before it. It writes only what is missing, so it can be repeated.
 */
import { execFileSync } from 'node:child_process'
import { existsSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import { keepBuildsOutsideModules, releasedBuild, releases } from './lib/released-build.ts'
import { Checkout } from './lib/released/checkout.ts'
import { recordExamples } from './lib/released/examples.ts'
import { recordExpressions } from './lib/released/expressions.ts'
import { recordNames } from './lib/released/names.ts'
import { recordPath, type Release } from './lib/released/records.ts'

const recorders = { 'names.txt': recordNames, 'expressions.jsonl': recordExpressions, 'examples.jsonl': recordExamples }

const [commit = ''] = process.argv.slice(2)
if (!/^[\da-f]{7,40}$/.test(commit)) refuse('Give the hash of the release: npm run freeze -- COMMIT')
keepBuildsOutsideModules()
const checkout = new Checkout((await releasedBuild({ commit })).dir)
const position = releases.findIndex((each) => each.commit === commit)
const release = releases[position] ?? (await addToList())
const earlier = position === -1 ? releases : releases.slice(0, position)
if (position !== -1 && release !== releases.at(-1)) refuse(`${release.version} is not the last release.`)

if (!existsSync(recordPath(release, '.'))) {
  // A new process reads the extended list.
  const script = path.join(import.meta.dirname, 'freeze-fixtures.ts')
  execFileSync(process.execPath, [...process.execArgv, script], { stdio: 'inherit' })
}
for (const [file, record] of Object.entries(recorders)) {
  if (existsSync(recordPath(release, file))) continue
  const lines = await record(checkout, earlier)
  writeFileSync(recordPath(release, file), lines.map((line) => `${line}\n`).join(''))
  console.log(`${release.version}: ${lines.length} lines in ${file}`)
}
for (const each of earlier)
  for (const file of ['names.txt', 'examples.jsonl']) rmSync(recordPath(each, file), { force: true })

async function addToList(): Promise<Release> {
  const { version } = JSON.parse(checkout.read('package.json'))
  const frozen = releases.find((each) => each.version === version)
  if (frozen !== undefined) refuse(`${version} is frozen as ${frozen.commit}. Give a commit with a new version.`)
  const { supportedFeatureLevel } = await checkout.load('src/model/cluster/feature-level.ts')
  const file = path.join(import.meta.dirname, 'lib/released-build.ts')
  const row = `  { commit: '${commit}', version: '${version}', featureLevel: ${supportedFeatureLevel} },\n`
  writeFileSync(file, readFileSync(file, 'utf8').replace(/^(?=\] as const)/m, row))
  return { commit, version }
}

function refuse(message: string): never {
  console.error(message)
  process.exit(2)
}
