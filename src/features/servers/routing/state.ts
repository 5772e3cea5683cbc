/** The node that serves each principal, for servers with `affinity: principal`. */
import { defineModule, table } from '../../../state/machine/module.ts'

export const principalPinsMax = 100_000
export const principalPinTtlMs = 30 * 86_400_000

/** `from` is the pin that the proposer knew. If another node has moved it meanwhile, that move stands. */
type Move = { readonly key: string; readonly node: string; readonly from: string | null }

export const affinityState = defineModule({
  name: 'affinity',
  level: 3,
  tables: { pins: table<{ node: string; until: number }>({ expiresAt: ({ until }) => until }) },
  commands: {
    pin({ tables: { pins }, time }, { key, node, from }: Move): boolean {
      const current = pins.get(key)?.node
      if (current === undefined ? pins.size >= principalPinsMax : current !== from && current !== node) return false
      pins.set(key, { node, until: time + principalPinTtlMs })
      return true
    },
  },
  // The nodes of the restored cluster may be others.
  onRestore: ({ tables }) => tables.pins.clear(),
})
