/** The drains that an operator has forced. They end at their timeout, whatever still depends on the node. */
import { defineModule, table } from '../../../state/machine/module.ts'

export const forcedDrainsState = defineModule({
  name: 'forcedDrains',
  level: 4,
  tables: { nodes: table<{ readonly at: number }>() },
  commands: {
    set({ tables: { nodes }, time }, { node, isForced }: { readonly node: string; readonly isForced: boolean }) {
      if (isForced) nodes.set(node, { at: time })
      else nodes.delete(node)
      return null
    },
  },
  // A restore cancels every drain.
  onRestore: ({ tables }) => tables.nodes.clear(),
})
