/** Writes the generated pages of the manual. A page that cannot be generated does not hold up the others. */
import { writeFileSync } from 'node:fs'
import path from 'node:path'
import { repositoryRoot } from './lib/node-process.ts'
import { currentPage, generators } from './lib/references/pages.ts'

for (const file of Object.keys(generators)) {
  try {
    writeFileSync(path.join(repositoryRoot, file), await currentPage(file))
  } catch (error) {
    console.error(`${file}: ${error instanceof Error ? error.message : String(error)}`)
    process.exitCode = 1
  }
}
