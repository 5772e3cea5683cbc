import { handlePinning } from '../../features/servers/pinning/handlers.ts'
import { ClusterToolPins } from '../../features/servers/pinning/pins.ts'
import { pinningState } from '../../features/servers/pinning/state.ts'
import type { Parts } from '../parts.ts'

/** Gives replicas the approved tool definitions. */
export function wirePinning(
  parts: Parts<'cluster' | 'events' | 'metrics' | 'operations' | 'servers' | 'peers'>,
): ClusterToolPins {
  const { node, servers, events, clock, random, log } = parts
  const pins = new ClusterToolPins(parts.cluster.module(pinningState), {
    clock,
    random,
    log,
    report(change) {
      log.warn('tools-unapproved', change)
      events.publish('tools-unapproved', { node, ...change })
    },
  })
  parts.stops.add('pinning', () => pins.stop())
  handlePinning(parts.operations, {
    pins,
    rpc: parts.peers.rpc,
    registry: servers.registry,
    replicas: servers.replicas,
  })
  parts.metrics.gauge(
    'quorate_tools_unapproved',
    'Tool definitions on this node that wait for approval.',
    ['server'],
    () => [...pins.unapprovedCounts()],
  )
  return pins
}
