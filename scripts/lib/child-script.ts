/** Runs helper scripts as child processes. A name is a file in this folder, or `bench/NAME` for one in `bench/lib`. */
import { fork, type ChildProcess } from 'node:child_process'
import { once } from 'node:events'
import path from 'node:path'

const listenMs = 10_000

/** For `mcpServers`: command and arguments that run the script in any working directory. */
export function scriptCommand(name: string, ...args: string[]): { command: string; args: string[] } {
  return { command: process.execPath, args: [scriptPath(name), ...args] }
}

/** The child exits with this process, because its message channel closes. */
export function forkScript(name: string, ...args: string[]): ChildProcess {
  return fork(scriptPath(name), args, { execArgv: [] })
}

/** Forks a server script, and waits until it reports that it is listening. */
export async function forkServer(name: string, ...args: string[]): Promise<ChildProcess> {
  const child = forkScript(name, ...args)
  const failed = once(child, 'exit').then(([code]) => Promise.reject(new Error(`${name} ended with ${String(code)}`)))
  await Promise.race([once(child, 'message', { signal: AbortSignal.timeout(listenMs) }), failed])
  failed.catch(() => undefined)
  return child
}

function scriptPath(name: string): string {
  return path.join(import.meta.dirname, `${name.replace(/^bench\//, '../bench/lib/')}.ts`)
}
