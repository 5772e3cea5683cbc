/** Runs the whole CLI in this process, which may become a node. Everything else is in program.ts. */
import type { StartNode } from './commands/setup/start.ts'
import { ownVersion, withProcessTerminal } from './process-terminal.ts'
import { runProgram } from './program.ts'
import { programCheck } from './replaced-program.ts'

/**
 * `onWarm` is called when a typical run's code has been compiled: once a node has caught up, before any V8 flag
 * changes, or after a command that talks to a node has succeeded. Help and `init` often come first, but compile little
 * of that code.
 */
export async function runProcess(onWarm?: () => void): Promise<void> {
  const startNode: StartNode = async (config, options) => {
    makeTerminalNonBlocking()
    const checkProgram = programCheck(import.meta.dirname, process.env)
    const onCaughtUp = (): void => {
      options.onCaughtUp?.()
      onWarm?.()
    }
    // Only `start` loads the node, so that other commands start faster.
    const node = await import('../node/node.ts')
    return node.startNode(config, { ...options, ownsProcess: true, checkProgram, onCaughtUp })
  }
  const args = process.argv.slice(2)
  await withProcessTerminal((terminal) => runProgram({ args, terminal, version: ownVersion(), startNode }), onWarm)
}

/** Makes terminal writes asynchronous, as for a pipe. A stalled terminal (Ctrl-S, a lost ssh) would block the node. */
function makeTerminalNonBlocking(): void {
  const { isTTY, _handle: handle } = process.stderr as { isTTY?: boolean; _handle?: TerminalHandle }
  if (isTTY === true) handle?.setBlocking?.(false)
}

/** An internal of node:tty, which has no public API for this. */
type TerminalHandle = { setBlocking?(isBlocking: boolean): void }
