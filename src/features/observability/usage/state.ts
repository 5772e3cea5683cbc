/** Which disks hold usage of which days, so that a query can name a node that has been removed or replaced since. */
import { levelOf } from '../../../model/cluster/feature-level.ts'
import { defineModule, table } from '../../../state/machine/module.ts'
import { dayMs, keptDays } from './core/sums.ts'

export type UsageDisk = {
  readonly node: string
  readonly createdAt: number
  readonly firstDay: number
  readonly lastDay: number
}

export const diskKey = ({ node, createdAt }: Pick<UsageDisk, 'node' | 'createdAt'>): string => `${node}/${createdAt}`

export const usageState = defineModule({
  name: 'usage',
  level: levelOf.usage,
  tables: { disks: table<UsageDisk>({ expiresAt: ({ lastDay }) => (lastDay + keptDays) * dayMs }) },
  commands: {
    note({ tables: { disks } }, disk: UsageDisk): null {
      const { firstDay, lastDay } = disks.get(diskKey(disk)) ?? disk
      const days = { firstDay: Math.min(firstDay, disk.firstDay), lastDay: Math.max(lastDay, disk.lastDay) }
      disks.set(diskKey(disk), { ...disk, ...days })
      return null
    },
  },
})
