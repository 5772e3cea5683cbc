/** Prints the slowest files and the failures of the Vitest JSON reports in a folder, then "N passed, M failed". Plain JavaScript, because the install may have failed. */
import { readFileSync, readdirSync } from 'node:fs'
import path from 'node:path'

const [folder, status] = process.argv.slice(2)
const filesOf = (isRepeat) =>
  readdirSync(folder)
    .filter((name) => name.endsWith('.again.json') === isRepeat)
    .flatMap((name) => JSON.parse(readFileSync(path.join(folder, name), 'utf8')).testResults)
const repeated = new Map(filesOf(true).map((file) => [file.name, file]))
const firstRun = filesOf(false)
const files = firstRun.map((file) => repeated.get(file.name) ?? file)
const slowest = files
  .map(({ name, startTime, endTime }) => ({ name: path.relative('.', name), seconds: (endTime - startTime) / 1000 }))
  .sort((a, b) => b.seconds - a.seconds)
  .slice(0, 15)
console.log('Slowest test files:')
for (const { name, seconds } of slowest) console.log(`${seconds.toFixed(0).padStart(5)} s  ${name}`)

// The failures are repeated here, because a CI service may keep only the end of the log.
for (const { name, message, assertionResults } of firstRun.filter((file) => file.status === 'failed')) {
  const verdict = repeated.get(name)?.status === 'passed' ? 'Passed only in a second run' : 'Failed'
  console.log(`${verdict}: ${path.relative('.', name)}\n${message.slice(0, 1000)}`)
  for (const { fullName, failureMessages } of assertionResults.filter((test) => test.status === 'failed'))
    console.log(`  ${fullName}\n${failureMessages.join('\n').slice(0, 1000)}`)
}

const count = (result) => files.flatMap((file) => file.assertionResults).filter((test) => test.status === result).length
const failed = count('failed') || files.filter((file) => file.status === 'failed').length
console.log(`${count('passed')} passed, ${failed || status} failed`)
