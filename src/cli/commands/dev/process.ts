/**
 * One node of `quorate dev` as an operating system process in a process group of its own, so that Ctrl-C in the
 * terminal reaches only the launcher, which stops each node once. The node's stdin is a pipe from the launcher: when
 * the launcher dies, the pipe ends and the node stops.
 */
import { spawn, type ChildProcess } from 'node:child_process'
import { closeSync, existsSync, openSync, readFileSync, renameSync } from 'node:fs'
import path from 'node:path'
import { packageRoot } from '../../../std/package-root.ts'
import { isLauncherVariable } from '../../../config/dev-files.ts'
import type { DevNode } from '../../../config/dev.ts'
import { realClock } from '../../../std/clock.ts'
import { mallocVariables } from '../../../std/heap/malloc.ts'
import { rotateIfFull } from './log.ts'
import { recordProcess } from './running.ts'

export type DevProcess = {
  readonly node: DevNode
  readonly pid: number
  readonly logFile: string
  /** How the process ended, as a phrase for a message. Null while it runs. */
  readonly ending: string | null
  readonly wasKilled: boolean
  /** Never rejects. */
  readonly ended: Promise<void>
  /** Lets the node finish its work, and resolves when it has stopped. */
  drain(): Promise<void>
  /** Asks the process to stop, and kills its process group if it does not. */
  stop(): Promise<void>
  lastLogLines(): string
}

const stopWithinMs = 15_000
const lastLines = 15
const rotationCheckMs = 250

export function startDevNode(node: DevNode, env: Readonly<Record<string, string | undefined>>): DevProcess {
  const logFile = path.join(node.dataDir, 'node.log')
  if (existsSync(logFile)) renameSync(logFile, `${logFile}.1`)
  const log = openSync(logFile, 'a', 0o600)
  const main = path.join(packageRoot, 'dist/cli/main.js')
  const child = spawn(process.execPath, [main, 'start', '--config', node.configFile, '--stop-with-stdin'], {
    stdio: ['pipe', log, log],
    detached: true,
    env: {
      ...mallocVariables,
      ...Object.fromEntries(Object.entries(env).filter(([name]) => !isLauncherVariable(name))),
    },
  })
  closeSync(log)
  const removeRecord = recordProcess(node.dataDir, child.pid)
  const rotation = setInterval(() => rotateIfFull(logFile), rotationCheckMs).unref()
  let ending: string | null = null
  const ended = new Promise<void>((resolve) => {
    const end = (text: string): void => {
      ending ??= text
      clearInterval(rotation)
      removeRecord()
      resolve()
    }
    child.once('exit', (code, signal) => end(signal === null ? `exited with code ${code}` : `was killed by ${signal}`))
    child.once('error', (error) => end(`could not be started (${error.message})`))
  })
  // The pipe breaks when the node dies first.
  child.stdin?.on('error', () => undefined)
  return {
    node,
    pid: child.pid ?? 0,
    logFile,
    get ending() {
      return ending
    },
    get wasKilled() {
      return child.signalCode !== null
    },
    ended,
    drain() {
      child.kill('SIGTERM')
      return ended
    },
    stop: () => stopChild(child, ended, () => ending !== null),
    lastLogLines: () => lastOf(logFile),
  }
}

async function stopChild(child: ChildProcess, ended: Promise<void>, hasEnded: () => boolean): Promise<void> {
  if (hasEnded()) return
  child.stdin?.end()
  child.kill('SIGTERM')
  const timer = realClock.after(stopWithinMs, () => {
    if (child.pid !== undefined && !hasEnded()) process.kill(-child.pid, 'SIGKILL')
  })
  await ended
  timer.cancel()
}

/** The node's own error message if it has one, because the JSON lines before it rarely help. */
function lastOf(file: string): string {
  const lines = readFileSync(file, 'utf8').trimEnd().split('\n').slice(-lastLines)
  const errorAt = lines.findLastIndex((line) => line.startsWith('error: '))
  return lines.slice(Math.max(0, errorAt)).join('\n')
}
