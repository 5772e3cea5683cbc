/** Builds the bubblewrap command line of a sandbox. */
import { randomInt } from 'node:crypto'
import type { Environment } from '../../net/http-client/proxy-settings.ts'
import { homeLinksScript, type HomeLinks } from './home-links.ts'
import type { Mount } from './mount-plan.ts'
import type { ListenAddress } from './network-plan.ts'
import { guardDescriptor } from './start-guard.ts'
import { lastPidSetting, lowPortsSetting, type Bubblewrap } from './support.ts'

export type CommandLineOptions = {
  readonly bubblewrap: Bubblewrap
  readonly mounts: readonly Mount[]
  /** Null shares the node's network. */
  readonly network: OwnNetwork | null
  readonly homeLinks: HomeLinks | null
  /** Device files of the node. */
  readonly devices: readonly string[]
  readonly tmpBytes: number
  readonly cwd: string
  readonly command: readonly string[]
  readonly env: Environment
}

export type OwnNetwork = {
  /** The beginning of a command that creates the network, if bubblewrap's own does not suffice. */
  readonly routing: readonly string[] | null
  readonly listeners: readonly ListenAddress[]
  readonly nameServer: ListenAddress
}

/**
 * What bubblewrap gets through a file descriptor. A path is opened in advance, because a descriptor cannot be swapped
 * for a link after its check. A text goes through a pipe.
 */
export type Source = { readonly path: string } | { readonly text: string }

export type CommandLine = {
  readonly command: readonly string[]
  readonly env: Environment
  /** To pass as descriptors, after that of the start guard. */
  readonly sources: readonly Source[]
}

const firstSource = guardDescriptor + 1

/**
 * Runs first in the sandbox: opens sockets in its network namespace, hands them to the node over descriptor 3, and
 * exits. Only the first one is essential. The others fail where the kernel has no IPv6, or the address has no route.
 */
const socketHandover = `const [listeners, nameServer] = JSON.parse(process.env.QUORATE_SOCKETS)
const hand = (socket) => new Promise((resolve) => socket.on('error', resolve).on('listening', () => process.send('socket', socket, resolve)))
Promise.all([
  ...listeners.map(({ address, port }) => hand(require('node:net').createServer().listen({ host: address, port, ipv6Only: address === '::' }))),
  hand(require('node:dgram').createSocket('udp4').bind(nameServer)),
]).then(([error]) => process.exit(error ? 1 : 0))`

export function commandLine(options: CommandLineOptions): CommandLine {
  const { bubblewrap, mounts, network, cwd } = options
  const sources: Source[] = []
  const descriptorOf = (source: Source): string => String(firstSource + sources.push(source) - 1)
  const size = bubblewrap.canSizeTmpfs ? ['--size', String(options.tmpBytes)] : []
  const hidden = mounts.filter(({ kind }) => kind === 'hide-directory').map(({ path }) => path)
  const createsNetwork = network !== null && network.routing === null
  const { script, env } = startScript(options)
  const command = [
    network?.routing ?? [],
    [bubblewrap.file, ...bubblewrap.isolation, ...(createsNetwork ? [] : ['--share-net'])],
    network?.routing ? ['--uid', String(process.getuid?.()), '--gid', String(process.getgid?.())] : [],
    ['--proc', '/proc', '--dev', '/dev', ...size, '--tmpfs', '/dev/shm', ...size, '--tmpfs', '/tmp'],
    ...options.devices.map((file) => ['--dev-bind', file, file]),
    createsNetwork && bubblewrap.canOpenLowPorts ? ['--file', descriptorOf({ text: '0' }), lowPortsSetting] : [],
    // A server that finds its own id in the pid file of a crashed process would take itself for a second instance.
    bubblewrap.canChoosePid ? ['--file', descriptorOf({ text: String(randomInt(1000, 30_000)) }), lastPidSetting] : [],
    // The kernel lets the owner of a setting change it even without capabilities, and root owns those of the machine.
    ['--ro-bind', '/proc/sys', '/proc/sys'],
    ...mounts.map((mount) => mountOptions(mount, descriptorOf)),
    ['--dir', cwd],
    // A write to these would seem to succeed, and be lost at the next start.
    ...[...hidden, '/dev', '/'].map((path) => ['--remount-ro', path]),
    ['--chdir', cwd, '--', '/bin/sh', '-c', script, 'sandbox', ...options.command],
  ].flat()
  return { command, env, sources }
}

function mountOptions(mount: Mount, descriptorOf: (source: Source) => string): string[] {
  if (mount.kind === 'symlink') return ['--symlink', mount.target, mount.path]
  if (mount.kind === 'text') return ['--ro-bind-data', descriptorOf({ text: mount.text }), mount.path]
  if (mount.kind === 'hide-directory') return ['--tmpfs', mount.path]
  if (mount.kind === 'hide-file') return ['--ro-bind', '/dev/null', mount.path]
  const { source = mount.path } = mount
  if (mount.overlay) return ['--overlay-src', source, '--overlay', mount.overlay.upper, mount.overlay.work, mount.path]
  return [mount.kind === 'write' ? '--bind-fd' : '--ro-bind-fd', descriptorOf({ path: source }), mount.path]
}

/**
 * The server's variables travel under other names until the last moment. Otherwise LD_PRELOAD or NODE_OPTIONS would run
 * the entry's code in bubblewrap, outside the sandbox, or in the handover, which has a channel to the node.
 */
function startScript({ env, network, homeLinks }: CommandLineOptions): { script: string; env: Environment } {
  const variables = Object.entries(env).flatMap(([name, value], index) =>
    value === undefined ? [] : [{ carrier: `QUORATE_ENV_${index}`, name, value }],
  )
  const references = (isForShell: boolean): string[] =>
    variables.filter(({ name }) => /^[A-Za-z_]\w*$/.test(name) === isForShell).map(({ carrier }) => `"$${carrier}"`)
  const others = references(false)
  const script = [
    ...(network === null ? [] : ['"$QUORATE_NODE" -e "$QUORATE_HANDOVER" </dev/null || exit']),
    'exec 3>&-',
    ...(homeLinks === null ? [] : [homeLinksScript(homeLinks)]),
    'unset QUORATE_NODE QUORATE_HANDOVER QUORATE_SOCKETS NODE_CHANNEL_FD NODE_CHANNEL_SERIALIZATION_MODE',
    `export ${references(true).join(' ')}`,
    ...(others.length > 0 ? [`set -- /usr/bin/env -- ${others.join(' ')} "$@"`] : []),
    `unset ${variables.map(({ carrier }) => carrier).join(' ')}`,
    'exec "$@"',
  ].join('\n')
  const carriers = Object.fromEntries(variables.map(({ carrier, name, value }) => [carrier, `${name}=${value}`]))
  const sockets = JSON.stringify([network?.listeners, network?.nameServer])
  const handover = { QUORATE_NODE: process.execPath, QUORATE_HANDOVER: socketHandover, QUORATE_SOCKETS: sockets }
  return { script, env: { ...carriers, ...handover } }
}
