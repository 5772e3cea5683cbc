/**
 * Routes IP addresses outside loopback to a sandbox's listeners. That takes `ip` and a capability, so an outer
 * bubblewrap creates the network, runs `ip`, and becomes the sandbox's bubblewrap, which drops every capability. No
 * code of the entry runs before that.
 */
import { findOnPath, lowPortsSetting, runBriefly, type Bubblewrap } from './support.ts'

export type RoutingStage =
  | { readonly command: readonly string[]; readonly problem: null }
  | { readonly command: null; readonly problem: string }

/** Those whose test run has succeeded. A failed one is tried again, so that its remedy needs no restart of the node. */
const proven = new WeakSet<Bubblewrap>()

/** The sandbox's own command follows `command`. Each of `routes` is an address range. */
export function routingStage(bubblewrap: Bubblewrap, routes: readonly string[]): RoutingStage {
  const ip = findOnPath('ip', `${process.env['PATH'] ?? ''}:/usr/sbin:/sbin`, '/')
  if (ip === null) return { command: null, problem: 'install the package iproute2 on the node' }
  const stage = (ranges: readonly string[]): string[] =>
    [
      ['--unshare-user', '--unshare-net', '--die-with-parent', '--uid', '0', '--gid', '0', '--cap-add', 'ALL'],
      ['--dev-bind', '/', '/', '--', '/bin/sh', '-c', script(ranges), ip],
    ].flat()
  if (!proven.has(bubblewrap)) {
    const inner = [bubblewrap.file, ...bubblewrap.isolation, '--share-net', '--ro-bind', '/', '/', '/bin/sh', '-c', ':']
    const { failure } = runBriefly(bubblewrap.file, [...stage(['0.0.0.0/0']), ...inner])
    if (failure !== null)
      return {
        command: null,
        problem: `the node cannot add routes in a sandbox (${failure}); give the address a name in the node's /etc/hosts, and use that`,
      }
    proven.add(bubblewrap)
  }
  return { command: [bubblewrap.file, ...stage(routes)], problem: null }
}

function script(ranges: readonly string[]): string {
  // The kernel may have no IPv6.
  const steps = ranges
    .filter((range) => /^[\da-f.:/]+$/.test(range))
    .map((range) => `"$0" route add local ${range} dev lo </dev/null${range.includes(':') ? '' : ' || exit'}`)
  return [`echo 0 >${lowPortsSetting}`, ...steps, 'exec "$@"'].join('\n')
}
