/** Builds the bubblewrap command line of a sandbox. */
import type { Environment } from '../../../net/http-client/proxy-settings.ts'
import type { Mount } from './mount-plan.ts'
import type { Bubblewrap } from './support.ts'

export type CommandLineOptions = {
  readonly bubblewrap: Bubblewrap
  readonly mounts: readonly Mount[]
  readonly hasProxy: boolean
  readonly tmpBytes: number
  readonly cwd: string
  readonly command: readonly string[]
  readonly env: Environment
}

export type CommandLine = {
  readonly command: readonly string[]
  readonly env: Environment
  /** Paths to open and pass as descriptors, from number 4 on. A descriptor cannot be swapped for a link after its check. */
  readonly sources: readonly string[]
}

/** The proxy's port in the sandbox's own network. It is above the ephemeral range, and unlikely to be a server's choice. */
export const proxyPort = 63_128
const firstSource = 4

/**
 * Runs first in the sandbox: listens in its network namespace, hands the socket to the node over descriptor 3, and exits.
 * The node then accepts the sandbox's connections itself, so no relay process remains.
 */
const listenerHandover = `const listener = require('node:net').createServer().listen(${proxyPort}, '127.0.0.1', () =>
  process.send('listening', listener, (error) => process.exit(error ? 1 : 0)))`

export function commandLine(options: CommandLineOptions): CommandLine {
  const { bubblewrap, mounts, hasProxy, cwd } = options
  const sources: string[] = []
  const descriptorOf = (source: string): string => String(firstSource + sources.push(source) - 1)
  const size = bubblewrap.canSizeTmpfs ? ['--size', String(options.tmpBytes)] : []
  const hidden = mounts.filter(({ kind }) => kind === 'hide-directory').map(({ path }) => path)
  const { script, env } = startScript(options)
  const command = [
    [bubblewrap.file, ...bubblewrap.isolation, ...(hasProxy ? [] : ['--share-net'])],
    ['--proc', '/proc', '--dev', '/dev', ...size, '--tmpfs', '/dev/shm', ...size, '--tmpfs', '/tmp'],
    ...mounts.map((mount) => mountOptions(mount, descriptorOf)),
    ['--dir', cwd],
    // A write to these would seem to succeed, and be lost at the next start.
    ...[...hidden, '/dev', '/'].map((path) => ['--remount-ro', path]),
    ['--chdir', cwd, '--', '/bin/sh', '-c', script, 'sandbox', ...options.command],
  ].flat()
  return { command, env, sources }
}

function mountOptions(mount: Mount, descriptorOf: (source: string) => string): string[] {
  if (mount.kind === 'symlink') return ['--symlink', mount.target, mount.path]
  if (mount.kind === 'hide-directory') return ['--tmpfs', mount.path]
  if (mount.kind === 'hide-file') return ['--ro-bind', '/dev/null', mount.path]
  return [mount.kind === 'write' ? '--bind-fd' : '--ro-bind-fd', descriptorOf(mount.path), mount.path]
}

/**
 * The server's variables travel under other names until the last moment. Otherwise LD_PRELOAD or NODE_OPTIONS would run
 * the entry's code in bubblewrap, outside the sandbox, or in the handover, which has a channel to the node.
 */
function startScript({ env, hasProxy }: CommandLineOptions): { script: string; env: Environment } {
  const variables = Object.entries(env).flatMap(([name, value], index) =>
    value === undefined ? [] : [{ carrier: `QUORATE_ENV_${index}`, name, value }],
  )
  const references = (isForShell: boolean): string[] =>
    variables.filter(({ name }) => /^[A-Za-z_]\w*$/.test(name) === isForShell).map(({ carrier }) => `"$${carrier}"`)
  const others = references(false)
  const script = [
    ...(hasProxy ? ['"$QUORATE_NODE" -e "$QUORATE_HANDOVER" </dev/null || exit'] : []),
    'exec 3>&-',
    'unset QUORATE_NODE QUORATE_HANDOVER NODE_CHANNEL_FD NODE_CHANNEL_SERIALIZATION_MODE',
    `export ${references(true).join(' ')}`,
    ...(others.length > 0 ? [`set -- /usr/bin/env -- ${others.join(' ')} "$@"`] : []),
    `unset ${variables.map(({ carrier }) => carrier).join(' ')}`,
    'exec "$@"',
  ].join('\n')
  const carriers = Object.fromEntries(variables.map(({ carrier, name, value }) => [carrier, `${name}=${value}`]))
  return { script, env: { ...carriers, QUORATE_NODE: process.execPath, QUORATE_HANDOVER: listenerHandover } }
}
