/** Names the volumes, packages and API documents that a backup lacks, in an operator's terms. */
import type { Row } from '../../../../state/machine/table-store.ts'

/** What is read here of the records in `features/servers`, which this folder may not import. */
type Blob = { readonly key: string }
type VolumeRecord = { readonly layers: readonly Blob[]; readonly user?: { readonly principal: string } }
type Package = Readonly<{ name: string; version: string; lock: Blob; builds: Readonly<Record<string, Blob>> }>

/** `keys` are those of the essential blobs that the file lacks. */
export function missingParts(rows: readonly Row[], keys: readonly string[]): string[] {
  const unnamed = new Set(keys)
  const lacking = new Set(keys)
  const lacksAny = (blobs: readonly Blob[]): boolean => {
    for (const { key } of blobs) unnamed.delete(key)
    return blobs.some(({ key }) => lacking.has(key))
  }
  const names = rows.flatMap(({ table, key, value }): string[] => {
    if (table === 'volumes.volumes')
      return lacksAny((value as VolumeRecord).layers) ? [`the volume of server ${key}`] : []
    if (table === 'user-volumes.volumes') {
      const { layers, user } = value as VolumeRecord
      const [server, owner] = key.split('/')
      return lacksAny(layers) ? [`the volume of ${user?.principal || owner} for server ${server}`] : []
    }
    if (table !== 'packages.packages') return []
    const { name, version, lock, builds } = value as Package
    return lacksAny([lock, ...Object.values(builds)]) ? [`the package ${name} ${version}`] : []
  })
  return [...new Set([...names, ...[...unnamed].flatMap((key) => namesByDigest(rows, key))])]
}

/** An upload and an API's document are named by their digest, which is in the definitions that use them. */
function namesByDigest(rows: readonly Row[], key: string): string[] {
  const what = key.startsWith('apis/') ? 'OpenAPI document' : 'upload'
  const digest = key.slice(-64)
  const servers = rows.filter(
    ({ table, value }) => definitionTables.includes(table) && JSON.stringify(value).includes(digest),
  )
  if (servers.length === 0) return [`the ${what} ${digest.slice(0, 12)}`]
  return servers.map((row) => `the ${what} of server ${row.key.split('/')[0]}`)
}

const definitionTables = ['servers.registered', 'servers.declared', 'apis.sources']
