import { once } from 'node:events'
import { get } from 'node:http'
import { connect } from 'node:net'
import { connect as connectSecurely } from 'node:tls'
import { Worker } from 'node:worker_threads'
import { expect, it, onTestFinished } from 'vitest'
import { createAuthority } from '../../src/features/security/tls/authority.ts'
import { asNewTlsSocket } from '../../src/std/new-tls-socket.ts'

const serve = `
const { parentPort, workerData } = require('node:worker_threads')
const server = require('node:https').createServer(workerData, (_, response) => response.end('hello'))
server.listen(0, '127.0.0.1', () => parentPort.postMessage(server.address().port))`

it("sends a request although the server's handshake has already arrived", async () => {
  const authority = await createAuthority('Test CA', Date.now())
  const worker = new Worker(serve, { eval: true, workerData: await authority.issue('mock', ['api.test']) })
  onTestFinished(() => worker.terminate().then(() => undefined))
  const [port] = await once(worker, 'message')
  const socket = connect(port, '127.0.0.1')
  await once(socket, 'connect')
  const secure = asNewTlsSocket(connectSecurely({ socket, servername: 'api.test', ca: authority.cert }))
  // The server answers while this thread reads nothing, as on a busy machine.
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 300)
  const [response] = await once(get({ createConnection: () => secure }), 'response')
  expect((await response.toArray()).join('')).toBe('hello')
})
