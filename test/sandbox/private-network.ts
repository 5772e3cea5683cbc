/**
 * Runs a node that is not root, with mocks, in a network namespace that has no way out. Its hosts file gives the mocks
 * names and addresses that are not loopback. This file is both the process in that namespace and the test's handle on
 * it.
 */
import { spawn } from 'node:child_process'
import { createSocket } from 'node:dgram'
import { once } from 'node:events'
import { readFileSync, writeFileSync } from 'node:fs'
import { createServer, type RequestListener } from 'node:http'
import { createServer as createSecureServer } from 'node:https'
import { createServer as createTcpServer } from 'node:net'
import path from 'node:path'
import { decode, encode } from 'dns-packet'
import { startLocalCluster, type LocalClusterOptions } from '../../scripts/lib/local-cluster.ts'
import { createAuthority } from '../../src/features/security/tls/authority.ts'
import { api, call, hostsOf } from '../e2e/server-api.ts'
import { tryCli } from '../e2e/built-cli.ts'

export const mockAddress = '10.77.0.1'
export const mockAddress6 = 'fd77::1'
/** Sends its greeting, and answers with the address that was dialled and what it has read. */
export const databasePorts = [5432, 7000, 7001]
export const corporateProxy = 'http://user:p%40ss@127.0.0.1:3128'

const names = ['api.test', 'db.test', 'a.svc.test', 'other.test', 'wrong-name.test']
const hosts = `127.0.0.1 localhost rebound.svc.test\n${mockAddress} ${names.join(' ')}\n10.77.0.2 b.svc.test\n`

type Options = Pick<LocalClusterOptions, 'servers' | 'env' | 'config'>

export async function startPrivateNetwork(dir: string, options: Options) {
  const at = (name: string, text: string) => (writeFileSync(path.join(dir, name), text), path.join(dir, name))
  const authority = await createAuthority('Test CA', Date.now())
  const identity = await authority.issue('mock', ['api.test', 'a.svc.test'])
  at('ca.pem', authority.cert)
  const setup = [
    'PATH=$PATH:/usr/sbin:/sbin',
    ...[mockAddress, '10.77.0.2', mockAddress6].map((address) => `ip address add ${address} dev lo`),
    'echo 0 >/proc/sys/net/ipv4/ip_unprivileged_port_start',
    'exec unshare --map-user=1000 --map-group=1000 "$@"',
  ].join(' && ')
  const command = [
    '--unshare-user --unshare-net --die-with-parent --uid 0 --gid 0 --cap-add ALL --dev-bind / /'.split(' '),
    ['--ro-bind', at('hosts', hosts), '/etc/hosts'],
    ['--ro-bind', at('resolv.conf', 'nameserver 127.0.0.1\n'), '/etc/resolv.conf'],
    ['sh', '-c', setup, 'sh', process.execPath, import.meta.filename],
    [at('options.json', JSON.stringify({ options: { ...options, dir: path.join(dir, 'cluster') }, identity }))],
  ].flat()
  const child = spawn('bwrap', command, { stdio: ['ignore', 'inherit', 'inherit', 'ipc'] })
  const exited = once(child, 'exit')
  const reply = async () => {
    const [{ value, error }] = await Promise.race([once(child, 'message'), exited.then(() => [{ error: 'it exited' }])])
    if (error !== undefined) throw new Error(error)
    return value
  }
  const ask = (action: string, ...args: unknown[]) => (child.send({ action, args }), reply())
  await reply()
  return {
    inspect: (tool: string, input = {}) => ask('inspect', tool, input),
    logs: (server: string): Promise<string> => ask('logs', server),
    /** Resolves with both outputs of the command. */
    cli: (...args: string[]): Promise<string> => ask('cli', args),
    /** What the mocks have seen since the last call. */
    seen: (): Promise<string[]> => ask('seen'),
    stop: () => (child.disconnect(), exited),
  }
}

function startMocks(identity: { cert: string; key: string }, seen: string[]) {
  const hello: RequestListener = ({ headers, url }, response) => {
    seen.push(`request ${url}`)
    response.end(`hello ${headers.host}`)
  }
  for (const port of [80, 8080]) createServer(hello).listen(port)
  createSecureServer(identity, hello).listen(443)
  for (const port of databasePorts)
    createTcpServer({ allowHalfOpen: true }, (socket) => {
      seen.push(`connection ${port}`)
      const parts: Buffer[] = []
      socket.on('error', () => undefined).write('greeting ')
      socket.on('data', (part) => parts.push(part))
      socket.on('end', () =>
        socket.end(`${socket.localAddress?.replace('::ffff:', '')} ${Buffer.concat(parts).toString()}`),
      )
    }).listen(port)

  const secure = createSecureServer(identity, hello)
  const user = (header = '') => Buffer.from(header.slice(6), 'base64').toString()
  createServer(({ url, headers }, response) => {
    seen.push(`proxy ${url} ${user(headers['proxy-authorization'])}`)
    response.end('hello from the proxy')
  })
    .on('connect', ({ url, headers }, socket) => {
      seen.push(`proxy ${url} ${user(headers['proxy-authorization'])}`)
      socket.write('HTTP/1.1 200 OK\r\n\r\n')
      secure.emit('connection', socket)
    })
    .listen(3128, '127.0.0.1')
  const nameServer = createSocket('udp4').bind(53, '127.0.0.1')
  nameServer.on('message', (query, from) => {
    const { id, questions = [] } = decode(query)
    const [{ name, type }] = questions
    seen.push(`query ${name}`)
    const answers = type === 'SRV' ? [{ name, type, data: { target: 'a.svc.test', port: 7000 } }] : []
    nameServer.send(
      encode({ type: 'response', id, flags: type === 'SRV' ? 0 : 3, questions, answers }),
      from.port,
      from.address,
    )
  })
}

async function serveInside(optionsFile: string) {
  const { options, identity } = JSON.parse(readFileSync(optionsFile, 'utf8'))
  const seen: string[] = []
  startMocks(identity, seen)
  const cluster = await startLocalCluster({ ...options, nodes: 1 })
  const node = cluster.node('n1')
  for (const name of Object.keys(options.servers)) await hostsOf(node, name)
  const actions: Record<string, (first, second: object) => Promise<unknown>> = {
    async inspect(tool, input) {
      const { body } = await call(node, tool, input)
      return (body.result ?? body).structuredContent?.value ?? body
    },
    logs: async (server) => JSON.stringify((await api(node, `GET /servers/${server}/logs`)).body),
    cli: (args) => tryCli(args, { env: { QUORATE_URL: node.url } }).then(({ stdout, stderr }) => stdout + stderr),
    seen: async () => seen.splice(0),
  }
  process.on('message', ({ action, args }: { action: string; args: [string, object] }) => {
    actions[action](...args).then(
      (value) => process.send?.({ value }),
      (error) => process.send?.({ error: String(error) }),
    )
  })
  process.on('disconnect', () => void cluster.stop().then(() => process.exit()))
  process.send?.({})
}

if (process.argv[1] === import.meta.filename) await serveInside(process.argv[2])
