/** Prints the failed and skipped tests of the Vitest JSON reports in a folder, then "N passed, M failed". Plain JavaScript, because the install may have failed. */
import { readFileSync, readdirSync } from 'node:fs'
import path from 'node:path'
import { stripVTControlCharacters } from 'node:util'

const [folder, status] = process.argv.slice(2)
const textsOf = (extension) =>
  readdirSync(folder).flatMap((name) => (name.endsWith(extension) ? readFileSync(path.join(folder, name), 'utf8') : []))
const files = textsOf('.json').flatMap((text) => JSON.parse(text).testResults)

// Vitest's report has this placeholder for the message of a timeout.
const readable = (text) => text.replace('STACK_TRACE_ERROR', 'timed out')
// The failures are repeated here, because a CI service may keep only the end of the log.
for (const { name, message, assertionResults } of files.filter((file) => file.status === 'failed')) {
  console.log(`Failed: ${path.relative('.', name)}\n${message.slice(0, 1000)}`)
  for (const { fullName, failureMessages } of assertionResults.filter((test) => test.status === 'failed'))
    console.log(`  ${fullName}\n${failureMessages.map(readable).join('\n').slice(0, 1000)}`)
}
// An error outside any test fails a run too, and only the log has it.
for (const log of textsOf('.log').map(stripVTControlCharacters)) {
  const start = log.search(/⎯ Unhandled Errors? ⎯/)
  if (start !== -1) console.log(log.slice(start, start + 4000))
}

for (const { name, assertionResults } of files)
  for (const { fullName } of assertionResults.filter((test) => test.status === 'skipped'))
    console.log(`Skipped: ${path.relative('.', name)} > ${fullName}`)

const count = (result) => files.flatMap((file) => file.assertionResults).filter((test) => test.status === result).length
const failed = count('failed') || files.filter((file) => file.status === 'failed').length
console.log(`${count('passed')} passed, ${failed || status} failed`)
