/** A Vitest reporter that ends a run of several files with the ten slowest. */
import type { Reporter, TestModule } from 'vitest/node'

const shown = 10

export default class SlowestReporter implements Reporter {
  onTestRunEnd(modules: readonly TestModule[]): void {
    if (modules.length < 2) return
    const lines = modules
      .map((each) => ({ file: each.relativeModuleId, seconds: each.diagnostic().duration / 1000 }))
      .sort((a, b) => b.seconds - a.seconds)
      .slice(0, shown)
      .map(({ file, seconds }) => `${seconds.toFixed(1).padStart(7)} s  ${file}`)
    console.log(['Slowest files:', ...lines].join('\n'))
  }
}
