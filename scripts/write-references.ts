/** Writes the generated pages of the manual. */
import { writeFileSync } from 'node:fs'
import path from 'node:path'
import { repositoryRoot } from './lib/node-process.ts'
import { referencePages } from './lib/references.ts'

for (const [file, text] of Object.entries(referencePages())) writeFileSync(path.join(repositoryRoot, file), text)
