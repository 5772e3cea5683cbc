/** Collects what the cluster stores, as the documents that `apply` takes. */
import { setAt, valueAt } from '../../config/values.ts'
import { groupShow } from '../../features/clients/groups/operations.ts'
import { authWhoami } from '../../features/security/access/operations.ts'
import { serverExport, serverList } from '../../features/servers/management/operations.ts'
import { keyOf, sectionOf, settingsIn } from '../../features/settings/core/sections.ts'
import { settingsShow } from '../../features/settings/operations.ts'
import { workflowShow } from '../../features/workflows/api/operations.ts'
import { managedKey, objectOfSetting, type ManagedObject } from '../../model/cluster/managed.ts'
import { keptSecret, settingSections } from '../../model/cluster/settings.ts'
import { isObject } from '../../std/is-object.ts'
import { allClaims, allGroups, allWorkflows, type Client } from './requests.ts'
import { scheduleOf } from '../../features/workflows/definition/schedule.ts'
import type { Definition } from '../../features/workflows/definition/schema.ts'

export type Exported = { readonly documents: readonly object[]; readonly notes: readonly string[] }

/** With `owner`, only the objects that it manages. */
export async function exportDocuments(client: Client, owner?: string): Promise<Exported> {
  const claims = owner === undefined ? null : (await allClaims(client)).objects.filter((claim) => claim.owner === owner)
  const owned = claims && new Set(claims.map(managedKey))
  const isWanted = (object: ManagedObject): boolean => owned?.has(managedKey(object)) ?? true
  const sections: Record<string, unknown> = {}
  const inFiles = [] as string[]
  const notes = [] as string[]

  const { authentication, operations } = await client.call(authWhoami, {})
  if (!authentication || operations.includes(settingsShow.name)) {
    const { stored, settings } = await client.call(settingsShow, {})
    // `apply` would refuse a stored value that a file overrides.
    const omitted = new Set(
      settings.filter((each) => each.source !== 'stored' && each.stored !== 'same').map(({ key }) => key),
    )
    inFiles.push(...omitted)
    for (const section of settingSections) {
      const wanted = settingsIn(section, stored[section]).filter(
        (each) => isWanted(objectOfSetting(each)) && !omitted.has(keyOf(each)),
      )
      if (wanted.length > 0) setAt(sections, section.split('.'), escaped(sectionOf(section, wanted)))
    }
  } else notes.push('the settings are left out, because only an admin may read them')

  for (const { name, source } of (await client.call(serverList, {})).servers) {
    if (source === 'file') inFiles.push(`mcpServers.${name}`)
    if (source !== 'api' || !isWanted({ kind: 'server', name })) continue
    const { entry } = await client.call(serverExport, { name })
    setAt(sections, ['mcpServers', name], entry)
    if (isObject(entry['package']) && entry['package']['upload'] !== undefined)
      notes.push(
        `server ${name} names an upload by its digest; for another cluster, or to ship edits, write its folder in package.upload`,
      )
    if (isObject(entry['api']) && entry['api']['digest'] !== undefined)
      notes.push(
        `server ${name} names an uploaded OpenAPI file; apply reads it again if api.openapi is its path from the applied file`,
      )
  }
  for (const { name, source } of await allGroups(client)) {
    if (source === 'file') inFiles.push(`groups.${name}`)
    if (source !== 'api' || !isWanted({ kind: 'group', name })) continue
    const { definition } = await client.call(groupShow, { name })
    setAt(sections, ['groups', name], escaped(definition, '${{'))
  }
  const documents: object[] = Object.keys(sections).length === 0 ? [] : [sections]
  if (JSON.stringify(sections).includes(JSON.stringify(keptSecret)))
    notes.push(`${keptSecret} keeps a secret of this cluster; for another cluster, give the values`)
  for (const { name } of await allWorkflows(client)) {
    if (!isWanted({ kind: 'workflow', name })) continue
    const { definition, schedule, webhook } = await client.call(workflowShow, { name })
    if (webhook !== undefined) notes.push(`in another cluster, the webhook of workflow ${name} needs its secret set`)
    documents.push(
      schedule?.paused
        ? { ...definition, schedule: { ...scheduleOf(definition as Definition), paused: true } }
        : definition,
    )
  }
  notes.push(...cautionsAbout(sections, documents))
  if (inFiles.length > 0 && owner === undefined)
    notes.push(`left out, because a node's file declares it: ${inFiles.join(', ')}`)
  return { documents, notes }
}

/** Says where the export cannot be sure to have found every secret. */
function cautionsAbout(sections: Readonly<Record<string, unknown>>, documents: readonly object[]): string[] {
  const servers = Object.entries(isObject(sections['mcpServers']) ? sections['mcpServers'] : {})
  const guessed = servers.flatMap(([name, entry]) => {
    const keys = freeTextKeys.filter((key) => (valueAt(entry, key.split('.')) ?? keptSecret) !== keptSecret)
    return keys.map((key) => `${name}.${key}`)
  })
  const unmasked = [
    ...['groups', 'policies'].filter((section) => section in sections),
    ...(documents.some((document) => document !== sections) ? ['workflows'] : []),
  ]
  return [
    guessed.length > 0 &&
      `secrets are only guessed from their form in ${guessed.join(', ')}; read these before you commit`,
    unmasked.length > 0 && `nothing is masked in ${unmasked.join(', ')}`,
  ].filter((note) => note !== false)
}

const freeTextKeys = ['args', 'url', 'endpoints', 'healthCheck.path', 'metadata']

/**
 * Text that looks like a variable must stay text when it is read again. `unless` starts an expression, which needs no
 * escape.
 */
function escaped(value: unknown, unless?: string): unknown {
  if (typeof value === 'string')
    return value.replaceAll(/\$\{[^}]*\}?/g, (found) => (unless && found.startsWith(unless) ? found : `$${found}`))
  if (Array.isArray(value)) return value.map((item) => escaped(item, unless))
  if (!isObject(value)) return value
  return Object.fromEntries(Object.entries(value).map(([key, each]) => [key, escaped(each, unless)]))
}
