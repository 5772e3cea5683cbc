/** Prints the files that failed in a Vitest JSON report, one a line. There is no report if a static check has failed. */
import { existsSync, readFileSync } from 'node:fs'
import path from 'node:path'

const [report] = process.argv.slice(2)
const files = existsSync(report) ? JSON.parse(readFileSync(report, 'utf8')).testResults : []
for (const { name, status } of files) if (status === 'failed') console.log(path.relative('.', name))
