/**
 * Before `quorate apply` changes anything, it asks the node what the changes would break, such as a workflow that calls
 * a removed server. One request covers all changes, because one change may repair what another breaks.
 */
import type { z } from 'zod'
import { changePreview } from '../../features/consequences/operations.ts'
import { serverApply } from '../../features/servers/management/operations.ts'
import { managedKey, type ManagedKind } from '../../model/cluster/managed.ts'
import { OperatingError } from '../../model/operating-error.ts'
import type { Result } from '../../operations/operation.ts'
import type { Declaration } from './declarations.ts'
import type { Client } from './requests.ts'
import { serverInput, type Survey } from './survey.ts'

export type Forecast = Result<typeof changePreview.output>

/** Null if the caller's role lacks the operation. */
export function forecastRun(
  client: Client,
  survey: Survey,
  declared: readonly Declaration[],
): Promise<Forecast | null> {
  const values = new Map(declared.map((each) => [managedKey(each), each.value]))
  const versionsOf = (
    kind: ManagedKind,
    changed: readonly { readonly name: string }[],
  ): Record<string, Declaration['value'] | null> =>
    Object.fromEntries(changed.map(({ name }) => [name, values.get(managedKey({ kind, name })) ?? null]))
  const written = survey.inner.filter(({ action }) => action === 'add' || action === 'change' || action === 'remove')
  const { after } = survey.settings
  return ask(client, {
    servers: versionsOf(
      'server',
      written.filter(({ kind }) => kind === 'server'),
    ),
    workflows: versionsOf(
      'workflow',
      written.filter(({ kind }) => kind === 'workflow'),
    ),
    groups: versionsOf('group', survey.groups),
    ...(Object.keys(after).length > 0 && { settings: after }),
  })
}

/**
 * The restrictions that the new tools of an API would escape. Without a forecast, each server is checked alone, as by
 * `server update`.
 */
export async function liftedRulesOf(
  client: Client,
  forecast: Forecast | null,
  { changes }: Survey,
  declared: readonly Declaration[],
): Promise<string[]> {
  if (forecast !== null) return forecast.consequences.flatMap(({ liftsRule, text }) => (liftsRule ? text : []))
  const changed = new Set(
    changes.flatMap(({ kind, name, action }) => (kind === 'server' && action === 'change' ? name : [])),
  )
  const lifted: string[] = []
  for (const declaration of declared.filter(
    ({ kind, name, value }) => kind === 'server' && changed.has(name) && value['api'],
  )) {
    const { liftedRules = [] } = await client.call(serverApply, { ...serverInput(declaration), dryRun: true })
    lifted.push(...liftedRules)
  }
  return lifted
}

/** The workflows whose schedules or webhooks cannot run as their principals any more. */
export async function brokenTriggers(client: Client): Promise<string[]> {
  const { broken = [] } = (await ask(client, {})) ?? {}
  return broken.flatMap(({ kind, name }) => ((kind === 'schedule' || kind === 'webhook') && name !== null ? name : []))
}

async function ask(client: Client, change: z.input<typeof changePreview.input>): Promise<Forecast | null> {
  try {
    return await client.call(changePreview, change)
  } catch (error) {
    if (error instanceof OperatingError && error.code === 'denied') return null
    throw error
  }
}
