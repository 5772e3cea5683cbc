/** The deployment target: a local HTTP service outside the cluster that serves models and receives webhooks. */
import { once } from 'node:events'
import { createServer, type IncomingMessage } from 'node:http'
import type { AddressInfo } from 'node:net'
import { buffer, json } from 'node:stream/consumers'
import { decrypt } from './encryption.ts'
import { parseModel } from './files.ts'
import { recommend, type Model } from './recommender.ts'
import type { Workspace } from './workspace.ts'

export type Endpoint = { url: string; close: () => void }

/** `security` stands in for the service that the endpoint would ask for keys and grants. */
export async function startEndpoint(
  workspace: Workspace,
  options: { security: Workspace; rejectsDeployments: boolean },
): Promise<Endpoint> {
  const models = new Map<string, Model>()

  async function handle(request: IncomingMessage): Promise<[status: number, body: object]> {
    const { pathname, searchParams } = new URL(request.url ?? '/', 'http://localhost')
    const [, collection, id = ''] = pathname.split('/')
    switch (`${request.method} ${collection}`) {
      case 'PUT models': {
        const [grant, encrypted] = [searchParams.get('grant') ?? '', await buffer(request)]
        if (!options.security.list('grants').includes(grant)) return [403, { error: 'unknown or revoked grant' }]
        if (options.rejectsDeployments) return [503, { error: 'deployments are frozen' }]
        const content = decrypt(options.security, encrypted)
        models.set(id, parseModel(content))
        return [200, { id, bytes: content.length }]
      }
      case 'GET models': {
        const model = models.get(id)
        if (model === undefined) return [404, { error: 'no such model' }]
        const customer = searchParams.get('customer') ?? ''
        return [200, { customer, product: recommend(model, customer) }]
      }
      case 'DELETE models':
        models.delete(id)
        return [200, { id }]
      case 'PUT events':
        return [200, workspace.create(`events/${id}.json`, await json(request))]
      default:
        return [404, { error: 'no such route' }]
    }
  }

  const server = createServer((request, response) => {
    void handle(request)
      .catch((error: Error) => [400, { error: error.message }] as const)
      .then(([status, body]) =>
        response.writeHead(status, { 'content-type': 'application/json' }).end(JSON.stringify(body)),
      )
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  return { url: `http://127.0.0.1:${(server.address() as AddressInfo).port}`, close: () => void server.close() }
}
