/**
 * Tells a supervisor how a start or a reload has ended.
 *
 * A node has started once it has accepted its file and opened its ports and its data. It needs no quorum for that,
 * because the first node of a cluster cannot have one.
 *
 * A signal has no answer, and the HTTP API needs a key. So a supervisor reloads through a Unix socket that only the
 * node's user can open: each connection reloads the file once, and receives the result as JSON.
 */
import { execFile } from 'node:child_process'
import { once } from 'node:events'
import { chmodSync } from 'node:fs'
import { connect, createServer, type Server } from 'node:net'
import { promisify } from 'node:util'
import type { Reloaded } from '../features/cluster/reload/reloader.ts'
import { describeError, OperatingError, type ErrorCode } from '../model/operating-error.ts'
import { warn, type Terminal } from './printers/terminal.ts'

type Answer = { readonly result: Reloaded } | { readonly code: ErrorCode; readonly message: string }

/** For a unit with `Type=notify`. Node.js cannot write to a datagram socket in the file system, so a program does. */
export async function notifyStarted(terminal: Terminal): Promise<void> {
  const { NOTIFY_SOCKET, PATH } = terminal.env
  if (!NOTIFY_SOCKET) return
  try {
    await promisify(execFile)('systemd-notify', ['--ready'], { env: { NOTIFY_SOCKET, PATH } })
  } catch (error) {
    warn(terminal, `cannot tell systemd that the node has started: ${describeError(error)}`)
  }
}

/** The supervisor supplies an empty, private directory for `file`. Closing the server removes the file. */
export async function serveReloads(file: string, reload: () => Promise<Reloaded>): Promise<Server> {
  const answer = async (): Promise<Answer> => {
    try {
      return { result: await reload() }
    } catch (error) {
      return { code: error instanceof OperatingError ? error.code : 'internal', message: describeError(error) }
    }
  }
  const server = createServer((socket) => {
    // A client that stays, or that has gone, must not affect the node's exit.
    socket.unref().on('error', () => undefined)
    void answer().then((each) => socket.end(JSON.stringify(each)))
  })
  try {
    await once(server.listen(file), 'listening')
    chmodSync(file, 0o600)
  } catch (cause) {
    server.close()
    throw new OperatingError('listen-failed', `cannot listen on ${file}; check RuntimeDirectory= in the unit`, {
      cause,
    })
  }
  return server
}

/** Rejects with the node's own error if its file is not in force afterwards. */
export async function requestReload(file: string, signal: AbortSignal): Promise<Reloaded> {
  let answer: Answer
  try {
    const chunks = (await connect({ path: file, signal }).toArray()) as Buffer[]
    answer = JSON.parse(Buffer.concat(chunks).toString()) as Answer
  } catch (cause) {
    const remedy = "check that the unit's ExecStart= has --reload-socket, and restart the node"
    throw new OperatingError('connection-failed', `no node answers at ${file}; ${remedy}`, { cause })
  }
  if ('result' in answer) return answer.result
  throw new OperatingError(answer.code, answer.message)
}
