/**
 * Up to two APIs that list the items. Each item holds the id of its server's zone, which the nodes mask until the operator
 * makes it public. A key of `once` then consists of that zone and of the item's id within it.
 */
import { addApi } from '../../apis/with-api.ts'
import type { Choices } from './choices.ts'

export const marker = '[redacted]'
/** Ordinary data that only resembles the placeholder. */
const title = 'A leak of [REDACTED]'
export const itemsMax = 4

const zoneIds = { a: '023e105f4ecef8ad9ca31a8372d0c353', b: '999e105f4ecef8ad9ca31a8372d0c353' }
const adminKey = 'key-of-admin-0123456789'

export class Zones {
  /** The names of this seed's servers. */
  readonly servers: string[]
  /** Whether both servers use the same ids, so that their masked keys are equal. */
  readonly collide: boolean

  constructor({ has }: Choices) {
    this.servers = has('masking', 40) ? Object.keys(zoneIds).slice(0, has('two zones', 70) ? 2 : 1) : []
    this.collide = this.servers.length > 1 && has('colliding ids', 50)
  }

  /** The servers take turns in owning an item. */
  itemOf(n: number) {
    const server = this.servers[n % this.servers.length]
    return { n, zone: zoneIds[server], id: this.collide ? n >> 1 : n, title }
  }

  service = ({ path }) => {
    const items = Array.from({ length: itemsMax }, (_, n) => this.itemOf(n))
    return { body: items.filter(({ zone }) => path.includes(zone)) }
  }

  /** Each has the tool `list_NAME`. */
  async register(cluster): Promise<void> {
    cluster.network.services['zones.test'] = this.service
    for (const name of this.servers) {
      const paths = { '/items': { get: { operationId: `list_${name}`, responses: {} } } }
      const document = { openapi: '3.0.0', info: { title: name, version: '1' }, paths }
      const headers = { 'content-type': 'application/octet-stream' }
      const { digest } = await cluster.must(adminKey, 'POST /api-documents', document, { headers })
      await addApi(cluster, { name, url: `http://zones.test/${zoneIds[name]}`, api: { digest } }, adminKey)
    }
    await cluster.time.sleep(this.servers.length * 1500)
  }

  /** The input of `server.update` that makes a server's zone public. */
  unmasking = (name: string) => ({ name, api: { public: [zoneIds[name]] }, force: true })
}
