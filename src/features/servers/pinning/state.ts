/** Approved tool definitions. Unapproved ones are not replicated, so a server cannot flood the log with them. */
import { defineModule, table } from '../../../state/machine/module.ts'

/** `text` serves only to show differences. It is null if it did not fit into the log entry. */
export type ToolPin = { readonly name: string; readonly digest: string; readonly text: string | null }

type Approval = {
  readonly server: string
  /** The revision that was reviewed; 0 pins the first listing. */
  readonly revision: number
  readonly add: readonly ToolPin[]
  readonly remove: readonly string[]
}

export const pinningState = defineModule({
  name: 'pinning',
  level: 2,
  tables: { revisions: table<number>(), pins: table<ToolPin>() },
  commands: {
    approve({ tables, index }, { server, revision, add, remove }: Approval): boolean {
      if ((tables.revisions.get(server) ?? 0) !== revision) return false
      tables.revisions.set(server, index)
      for (const digest of remove) tables.pins.delete(`${server}/${digest}`)
      for (const pin of add) tables.pins.set(`${server}/${pin.digest}`, pin)
      return true
    },
    reset({ tables }, server: string): boolean {
      tables.pins.clear({ prefix: `${server}/` })
      return tables.revisions.delete(server)
    },
  },
})
