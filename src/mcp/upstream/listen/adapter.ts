/**
 * A program that runs inside the sandbox of a command with `listen`: `adapter SETTINGS COMMAND [ARGUMENT...]`.
 *
 * It starts the command, waits for its port, and relays messages between its own stdio and that port. So to the node
 * the server is a stdio command like any other. The adapter ends when the command does, and it stops the command when
 * the server forgets its session. When its input ends it only closes the session, because the node chooses the instant
 * of SIGTERM, and sends that to every process in the sandbox.
 */
import { spawn } from 'node:child_process'
import { constants } from 'node:os'
import { commandVariablePrefix, type AdapterSettings } from '../../../model/server/listen.ts'
import { LineSplitter } from '../../../process/child/line-splitter.ts'
import { realClock } from '../../../std/clock.ts'
import { silentLog } from '../../../std/log/log.ts'
import { processTree, readStat } from '../../../std/os/process-tree.ts'
import { pause } from '../../../std/pause.ts'
import { Random } from '../../../std/random.ts'
import type { LinkSource } from '../connection/link.ts'
import { httpLinks } from '../http/http-links.ts'
import { defaultLimits } from '../limits.ts'
import { openPorts, type OpenPort } from './open-ports.ts'
import { Relay } from './relay.ts'

const pollMs = 50
/** A server may open a helper's port shortly before its own. */
const otherPortNoteMs = 2000
/** The largest `messageBytesMax` of an entry. The node applies the entry's own limit, which may change meanwhile. */
const messageBytesMax = 2 ** 28

const [settingsText = '', file = '', ...args] = process.argv.slice(2)
const settings = JSON.parse(settingsText) as AdapterSettings
/** The node's proxy and forwarded ports. */
const socketsOfNode = new Set(openPorts().map(({ inode }) => inode))
let relay: Relay | null = null
let isStopping = false
let commandStatus: number | null = null

// The command's stdout goes to the log, like its stderr. Its stdin stays open, because some servers end with it.
const command = spawn(file, args, { env: commandEnvironment(), stdio: ['pipe', 2, 2] })
command.on('error', (error: NodeJS.ErrnoException) => {
  note(`cannot start ${file} (${error.code})`)
  process.exit(127)
})
command.on('exit', (code, signal) => {
  commandStatus = signal === null ? (code ?? 1) : 128 + constants.signals[signal]
  if (isStopping) return
  if (relay === null && code === 0) note(`the command ended before it listened on port ${settings.port}`)
  process.exit(commandStatus)
})
// The sandbox ends with this process, so it has to outlast a server that is cleaning up.
process.on('SIGTERM', () => void stop('by-node'))
process.stdout.on('error', () => void stop('by-node'))

let previousLine = waitForPort().then((open) => {
  const write = (line: string): void => void process.stdout.write(`${line}\n`)
  relay = new Relay({ settings, links: linksTo(open), clock: realClock, write, ended: (reason) => void giveUp(reason) })
})
const lines = new LineSplitter(Infinity, {
  line: (text) => void (previousLine = previousLine.then(() => relay?.send(text))),
  tooLong: () => undefined,
})
process.stdin.on('data', (chunk: Buffer) => lines.push(chunk)).on('end', () => void stop('by-node'))

function commandEnvironment(): NodeJS.ProcessEnv {
  const variables = Object.entries(process.env)
    .filter(([name]) => name.startsWith(commandVariablePrefix))
    .map(([name, value]) => [name.slice(commandVariablePrefix.length), value] as const)
  return { PWD: process.cwd(), ...Object.fromEntries(variables) }
}

function note(text: string): void {
  process.stderr.write(`quorate: ${text}\n`)
}

/** The node's `startTimeoutMs` limits the wait. */
async function waitForPort(): Promise<OpenPort> {
  let noteOtherPort: NodeJS.Timeout | undefined
  for (;;) {
    const ports = openPorts().filter(({ inode }) => !socketsOfNode.has(inode))
    const open = ports.find(({ port }) => port === settings.port)
    if (open !== undefined) {
      clearTimeout(noteOtherPort)
      return open
    }
    const [other] = ports
    if (other !== undefined)
      noteOtherPort ??= setTimeout(
        note,
        otherPortNoteMs,
        `the server listens on port ${other.port}, not on ${settings.port}`,
      )
    await pause(pollMs, {})
  }
}

function linksTo({ family }: OpenPort): LinkSource {
  const address = family === 4 ? '127.0.0.1' : '::1'
  return httpLinks({
    server: { name: settings.server },
    latest: () => ({ isolatedMax: 1 }),
    // Servers that check the Host header, against DNS rebinding, all accept this name.
    link: {
      kind: 'http',
      url: `http://localhost:${settings.port}${settings.path}`,
      headers: {},
      transport: 'inferred',
    },
    lookup: (_name, { all }, found) => (all ? found(null, [{ address, family }]) : found(null, address, family)),
    // The node masks everything that it reads from this process.
    mask: (text) => text,
    log: silentLog,
    clock: realClock,
    random: new Random(process.pid),
    limits: { ...defaultLimits, messageBytesMax },
    version: 'adapter',
  })
}

async function giveUp(reason: string): Promise<void> {
  // If the command has crashed, its own exit code and last output should be what the node sees.
  await pause(defaultLimits.drainMs, {})
  if (!isStopping) note(`the server ${reason}, so it is stopped`)
  await stop('by-adapter')
}

async function stop(signalled: 'by-node' | 'by-adapter'): Promise<void> {
  if (isStopping) return
  isStopping = true
  setTimeout(() => process.exit(1), defaultLimits.exitGraceMs + defaultLimits.termGraceMs)
  // A launcher such as npm may end without passing the signal on, or without waiting for the server.
  const pids = processTree(process.pid).slice(1)
  await relay?.close()
  for (const pid of signalled === 'by-adapter' ? pids : [])
    try {
      process.kill(pid, 'SIGTERM')
    } catch {
      // The process has already ended.
    }
  const isRunning = (): boolean => commandStatus === null || pids.some((pid) => readStat(pid)?.isZombie === false)
  while (isRunning()) await pause(pollMs, {})
  process.exit(signalled === 'by-adapter' ? 1 : commandStatus)
}
