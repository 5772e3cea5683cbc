/** The sandbox options of `server add`, `update` and `allow`. */
import type { Command } from 'commander'
import { OperatingError } from '../../../model/operating-error.ts'
import { isObject } from '../../../std/is-object.ts'

export type SandboxOptions = Readonly<
  Partial<
    Record<'read' | 'write' | 'allowHost' | 'deny', string[]> &
      Record<'memory' | 'network', string> & { sandbox: boolean }
  >
>

const collect = (value: string, values: string[] = []): string[] => [...values, value]

export function takesAllowances(command: Command): Command {
  return command
    .argument('[host...]', 'such as api.example.org, db.example.org:5432 or *.example.org')
    .option(
      '--deny <host>',
      'host to go on refusing, without a report, such as one for telemetry (repeatable)',
      collect,
    )
    .option('--read <path>', 'path on the nodes that the sandbox may read (repeatable)', collect)
    .option('--write <path>', 'path on the nodes that the sandbox may write (repeatable)', collect)
}

export function takesSandbox(command: Command): Command {
  return command
    .option('--sandbox', 'confine the command; implied by the next five options')
    .option('--read <path>', 'path on the nodes that the sandbox may read (repeatable)', collect)
    .option('--write <path>', 'path on the nodes that the sandbox may write (repeatable)', collect)
    .option('--allow-host <host>', 'host that the sandbox may connect to (repeatable)', collect)
    .option('--network <mode>', "proxy (default), or host to share the node's network")
    .option('--memory <size>', 'memory limit of the sandbox, such as 512MiB')
    .option('--no-sandbox', 'run the command unconfined')
}

/** The keys to set in an entry whose `sandbox` is `current` so far. */
export function sandboxKeysOf(options: SandboxOptions, current: unknown): [path: string[], value: unknown][] {
  const { sandbox, read, write, allowHost: allowHosts, network } = options
  const memory = /^\d+$/.test(options.memory ?? '') ? Number(options.memory) : options.memory
  const given = Object.entries({ read, write, allowHosts, network, memory }).filter(([, value]) => value !== undefined)
  if (sandbox === false && given.length > 0)
    throw new OperatingError('bad-request', '--no-sandbox cannot be combined with options of the sandbox')
  if (given.length > 0) return given.map(([key, value]) => [['sandbox', key], value])
  if (sandbox === undefined || (sandbox && isObject(current))) return []
  // In an update, an empty map keeps the stored settings, whereas `true` would replace them.
  return [[['sandbox'], sandbox && {}]]
}
