/** Puts the adapter for a command with `listen` into its sandbox. The adapter itself is in mcp/upstream/listen/. */
import { fileURLToPath } from 'node:url'
import { commandVariablePrefix, type AdapterSettings } from '../../model/server/listen.ts'
import type { CommandLineOptions } from './command-line.ts'
import { SandboxRefusal } from './host.ts'
import { proxyAddress } from './network-plan.ts'
import { realPath } from './real-path.ts'

const shownAt = '/.quorate/listen-adapter.mjs'

/** Makes the sandbox start the adapter, which starts the command. */
export function withListenAdapter(options: CommandLineOptions, settings: AdapterSettings): CommandLineOptions {
  if (settings.port === proxyAddress.port)
    throw new SandboxRefusal(`listen.port: ${settings.port} is the port of the sandbox's proxy; choose another`)
  const adapter = realPath(fileURLToPath(new URL('../sandbox/listen-adapter.js', import.meta.url)))
  if (adapter.kind !== 'file') throw new SandboxRefusal(`${adapter.path} is missing; install Quorate again`)
  const variables = Object.entries({ PORT: String(settings.port), PYTHONUNBUFFERED: '1', ...options.env })
  return {
    ...options,
    mounts: [...options.mounts, { kind: 'read', path: shownAt, source: adapter.path }],
    command: [process.execPath, ...nodeFlags, shownAt, JSON.stringify(settings), ...options.command],
    env: Object.fromEntries(variables.map(([name, value]) => [commandVariablePrefix + name, value])),
  }
}

/** Each user's process has an adapter, so its memory and its threads are kept small. */
const nodeFlags = ['--max-semi-space-size=1', '--v8-pool-size=1']
