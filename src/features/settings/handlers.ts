/** Serves the operations on settings. What changes them loads on first use. */
import type { OperationContext, View } from '../../operations/operation.ts'
import type { OperationRegistry } from '../../operations/registry.ts'
import { OperatingError } from '../../model/operating-error.ts'
import type { Outcome } from './changes.ts'
import type { GivenSections } from './checks.ts'
import { settingsAdopt, settingsDelete, settingsSet, settingsShow, settingsUpdate } from './operations.ts'
import type { SettingsPorts } from './ports.ts'

type Conditions = Omit<View<typeof settingsDelete.input>, 'section'>

export function handleSettings(operations: OperationRegistry, ports: SettingsPorts): void {
  const change = async (
    sections: GivenSections,
    conditions: Conditions,
    context: OperationContext,
  ): Promise<Outcome> => {
    const { changeSettings } = await import('./changes.ts')
    return changeSettings(ports, { sections: () => sections, ...conditions }, context)
  }
  operations.register(settingsShow, async ({ consistency }, { timeoutMs }) => {
    if (consistency !== 'stale') await ports.stored.state.barrier(timeoutMs)
    return (await import('./views.ts')).showSettings(ports)
  })
  operations.register(settingsSet, ({ section, value, ...conditions }, context) => {
    if (value === undefined || value === null)
      throw new OperatingError('bad-request', `the body must be the value of ${section}; to delete it, use DELETE`)
    return change({ [section]: value }, conditions, context)
  })
  operations.register(settingsDelete, ({ section, ...conditions }, context) =>
    change({ [section]: null }, conditions, context),
  )
  operations.register(settingsUpdate, ({ sections, ...conditions }, context) => change(sections, conditions, context))
  operations.register(settingsAdopt, async ({ node = ports.node, ...adoption }, context) => {
    const { adoptFile } = await import('./adoption.ts')
    return { node, ...(await adoptFile(ports, { node, ...adoption }, context)) }
  })
}
