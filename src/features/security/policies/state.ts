/** The `policies` section of each node's file. */
import type { PolicyConfig } from '../../../config/sections/policies.ts'
import { defineModule, table } from '../../../state/machine/module.ts'

type Declaration = {
  readonly node: string
  readonly policies: readonly PolicyConfig[]
  readonly members: readonly string[]
}

export const policiesState = defineModule({
  name: 'policies',
  level: 3,
  tables: {
    /** By node. */
    declarations: table<{ readonly index: number; readonly policies: readonly PolicyConfig[] }>(),
  },
  commands: {
    /** A former member's policies end here and not when it leaves, so that losing a node never lifts a rule. */
    declare({ tables: { declarations }, index }, { node, policies, members }: Declaration) {
      for (const other of declarations.keys()) if (!members.includes(other)) declarations.delete(other)
      declarations.set(node, { index, policies })
      return null
    },
  },
})
