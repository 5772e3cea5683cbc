/**
 * Adds what the bundled cluster simulator runs to Vitest's coverage.
 *
 * Workers and the child processes that play seeds each yield V8's raw counts for a bundle. These are merged first, so
 * that each bundle is mapped to the source only once. Vitest's own result then decides which statements, functions and
 * branches exist, and the bundles only add to their counts (`add-counts.ts`).
 */
import { readFileSync, writeFileSync } from 'node:fs'
import { readdir, readFile } from 'node:fs/promises'
import type { Profiler } from 'node:inspector'
import path from 'node:path'
import { mergeScriptCovs } from '@bcoe/v8-coverage'
import { V8CoverageProvider } from '@vitest/coverage-v8/dist/provider.js'
import type { AfterSuiteRunMeta } from 'vitest'
import type { Vitest } from 'vitest/node'
import { coverageVariable, measuredBundle } from '../bundle-simulator.ts'
import { addCounts } from './add-counts.ts'
import { remapBundle } from './remap-bundle.ts'

type RawCoverage = { readonly result: readonly Profiler.ScriptCoverage[] }

export class SimulatorCoverageProvider extends V8CoverageProvider {
  /** The merged raw counts, by the bundle's URL. */
  readonly #bundles = new Map<string, Profiler.ScriptCoverage>()

  override initialize(vitest: Vitest): void {
    super.initialize(vitest)
    process.env[coverageVariable] = this.#directory
  }

  override onAfterSuiteRun(run: AfterSuiteRunMeta): void {
    // A worker reports the name of the file that holds its counts.
    if (typeof run.coverage === 'string') {
      const counts = JSON.parse(readFileSync(run.coverage, 'utf8')) as RawCoverage
      writeFileSync(run.coverage, JSON.stringify(this.#takeBundles(counts)))
    }
    super.onAfterSuiteRun(run)
  }

  override async generateCoverage(): ReturnType<V8CoverageProvider['generateCoverage']> {
    // Even a run of a few tests needs every source file in the result, because only a bundle may have loaded it.
    const coverage = await super.generateCoverage({ allTestsRun: true })
    await this.#readChildProcesses()
    for (const bundle of this.#bundles.values()) {
      const bundled = await remapBundle(bundle)
      for (const file of coverage.files()) if (bundled[file]) addCounts(coverage.fileCoverageFor(file), bundled[file])
    }
    this.#bundles.clear()
    return coverage
  }

  /** Vitest empties its parent before and after a run. */
  get #directory(): string {
    return path.join(this.coverageFilesDirectory, 'simulator')
  }

  /** Merges the counts of bundles into those seen so far, and returns the other scripts. */
  #takeBundles({ result }: RawCoverage): RawCoverage {
    for (const script of result.filter(({ url }) => measuredBundle.test(url))) {
      const earlier = this.#bundles.get(script.url)
      this.#bundles.set(script.url, earlier ? mergeScriptCovs([earlier, script]) : script)
    }
    return { result: result.filter(({ url }) => !measuredBundle.test(url)) }
  }

  async #readChildProcesses(): Promise<void> {
    // The directory exists only if a test has built a bundle.
    const names = await readdir(this.#directory).catch(() => [])
    for (const name of names.filter((each) => each.endsWith('.json'))) {
      try {
        this.#takeBundles(JSON.parse(await readFile(path.join(this.#directory, name), 'utf8')) as RawCoverage)
      } catch (error) {
        this.ctx.logger.warn(`The coverage lacks a simulator process, because ${name} is unreadable: ${String(error)}`)
      }
    }
  }
}
