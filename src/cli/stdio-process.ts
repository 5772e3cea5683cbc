/**
 * Runs `quorate stdio` without the rest of the CLI, because every open editor starts one and keeps it. main.ts chooses
 * this script for the plain forms of the command. Help and mistakes go through the whole program.
 */
import { setFlagsFromString } from 'node:v8'
import { reportFailure } from './printers/failure.ts'
import { textOnly } from './printers/terminal.ts'
import { ownVersion, withProcessTerminal } from './process-terminal.ts'
import { runBridge } from './stdio-bridge/run-bridge.ts'

/** `onWarm` is called once a typical run's code has been compiled. */
export async function runProcess(onWarm?: () => void): Promise<void> {
  const args = process.argv.slice(3)
  const valueOf = (flag: string): string | undefined => args.findLast((_, at) => at % 2 === 1 && args[at - 1] === flag)
  const onFirstAnswer = (): void => {
    onWarm?.()
    // Almost nothing outlives a call, so a young generation that grows to 32 MiB would only take memory.
    setFlagsFromString('--semi-space-growth-factor=1')
  }
  await withProcessTerminal((given) => {
    const terminal = textOnly(given)
    const choice = { servers: valueOf('--servers'), search: args.at(-1) === '--search' }
    const options = { url: valueOf('--url'), path: valueOf('--path') ?? '/mcp', ...choice, onFirstAnswer }
    return runBridge({ terminal, version: ownVersion() }, options).catch((error) => reportFailure(terminal, error))
  })
}
