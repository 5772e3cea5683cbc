/** Prints the slowest files and the failures of the Vitest JSON reports in a folder, then "N passed, M failed". Plain JavaScript, because the install may have failed. */
import { readFileSync, readdirSync } from 'node:fs'
import path from 'node:path'

const [folder, status] = process.argv.slice(2)
const files = readdirSync(folder).flatMap(
  (name) => JSON.parse(readFileSync(path.join(folder, name), 'utf8')).testResults,
)
const slowest = files
  .map(({ name, startTime, endTime }) => ({ name: path.relative('.', name), seconds: (endTime - startTime) / 1000 }))
  .sort((a, b) => b.seconds - a.seconds)
  .slice(0, 15)
console.log('Slowest test files:')
for (const { name, seconds } of slowest) console.log(`${seconds.toFixed(0).padStart(5)} s  ${name}`)

// The failures are repeated here, because a CI service may keep only the end of the log.
for (const { name, message, assertionResults } of files.filter((file) => file.status === 'failed')) {
  console.log(`Failed: ${path.relative('.', name)}\n${message.slice(0, 1000)}`)
  for (const { fullName, failureMessages } of assertionResults.filter((test) => test.status === 'failed'))
    console.log(`  ${fullName}\n${failureMessages.join('\n').slice(0, 1000)}`)
}

const count = (result) => files.flatMap((file) => file.assertionResults).filter((test) => test.status === result).length
const failed = count('failed') || files.filter((file) => file.status === 'failed').length
console.log(`${count('passed')} passed, ${failed || status} failed`)
