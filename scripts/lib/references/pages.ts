/** The generated pages of the manual. Each starts with text that is written by hand, up to `marker`. */
import { readFileSync } from 'node:fs'
import path from 'node:path'
import { repositoryRoot } from '../node-process.ts'
import { cliReference } from './cli.ts'
import { configurationReference } from './configuration.ts'
import { errorsReference } from './errors.ts'
import { httpApiReference } from './http-api.ts'
import { metricsReference } from './metrics.ts'

export const marker = '<!-- The rest of this page is generated from the source by "npm run docs". -->'

export const generators: Record<string, () => string | Promise<string>> = {
  'docs/reference/cli.md': cliReference,
  'docs/reference/configuration.md': configurationReference,
  'docs/reference/errors.md': errorsReference,
  'docs/reference/http-api.md': httpApiReference,
  'docs/reference/metrics.md': metricsReference,
}

/** The whole text that a generated page should have now. */
export async function currentPage(file: string): Promise<string> {
  const [written, generated] = readFileSync(path.join(repositoryRoot, file), 'utf8').split(marker)
  if (generated === undefined) throw new Error(`${file} lacks the line ${marker}`)
  return `${written}${marker}\n\n${await generators[file]?.()}\n`
}
