/**
 * Writes the generated pages of the manual, and the dashboard's routes. A page that cannot be generated does not hold
 * up the others.
 */
import { writeFileSync } from 'node:fs'
import path from 'node:path'
import { repositoryRoot } from './lib/node-process.ts'
import { dashboardRoutes, routesFile } from './lib/references/dashboard-routes.ts'
import { currentPage, generators } from './lib/references/pages.ts'

writeFileSync(path.join(repositoryRoot, routesFile), await dashboardRoutes())

for (const file of Object.keys(generators)) {
  try {
    writeFileSync(path.join(repositoryRoot, file), await currentPage(file))
  } catch (error) {
    console.error(`${file}: ${error instanceof Error ? error.message : String(error)}`)
    process.exitCode = 1
  }
}
