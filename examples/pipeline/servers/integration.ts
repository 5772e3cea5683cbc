/** The integration server: deployments and webhooks over HTTP. The call's id is part of each URL, so a repeat adds nothing. */
import { z } from 'zod'
import { requiredEnv, serve, tool, workspace } from './shared.ts'

const endpoint = requiredEnv('PIPELINE_ENDPOINT')
const modelId = z.string().regex(/^\w+$/)

async function send(method: string, route: string, body: RequestInit['body'] = null): Promise<object> {
  const response = await fetch(`${endpoint}/${route}`, { method, body, duplex: 'half' })
  const result = (await response.json()) as { error?: string }
  if (!response.ok) throw new Error(`the endpoint returned ${response.status}: ${result.error}`)
  return result
}

await serve('integration', [
  tool(
    'create_webhook',
    'Register a route of the endpoint for deployment events.',
    { route: z.string() },
    (webhook, id) => workspace.create(`webhooks/${id}.json`, webhook),
  ),
  tool('delete_webhook', 'Delete a webhook.', { path: z.string() }, ({ path }) => workspace.remove(path)),
  tool(
    'deploy_model',
    'Stream an encrypted model from a URL to the endpoint, and call a webhook.',
    { from: z.url(), grant: z.string(), webhook: z.string() },
    async ({ from, grant, webhook }, id) => {
      const { route } = workspace.read(webhook) as { route: string }
      const model = await fetch(from)
      if (!model.ok) throw new Error(`cannot read the model: ${await model.text()}`)
      const deployed = await send('PUT', `models/${id}?grant=${encodeURIComponent(grant)}`, model.body)
      await send('PUT', `${route}/${id}`, JSON.stringify({ event: 'deployed', model: id }))
      return { ...deployed, id, url: `${endpoint}/models/${id}` }
    },
  ),
  tool('undeploy_model', 'Remove a deployed model.', { id: modelId }, ({ id }) => send('DELETE', `models/${id}`)),
  tool(
    'query_model',
    'Ask a deployed model for a recommendation.',
    { id: modelId, customer: z.string() },
    ({ id, customer }) => send('GET', `models/${id}?customer=${encodeURIComponent(customer)}`),
  ),
])
