import { expect, it } from 'vitest'
import { findTarget } from '../../../src/mcp/gateway/shared/call-targets.ts'
import { resultToClient } from '../../../src/mcp/gateway/shared/translation.ts'
import { buildCatalog } from '../../../src/mcp/routing/catalog.ts'
import { qualifiedUri } from '../../../src/mcp/routing/links.ts'
import { offer, replica } from '../routing/replicas.ts'

const resources = '[{"uri":"data://report","name":"report"}]'
const catalog = buildCatalog([replica({ server: 'files', node: 'n1', offer: offer({ resources }) })])
const context = { catalog, lists: catalog.all, searchServersMax: 8, subscriptions: () => [] }
const targetOf = (method, params) => findTarget({ method, params: JSON.stringify(params) }, context)

it.each(['data://report', qualifiedUri('files', 'data://report')])(
  'routes the task that a read of %s creates',
  (uri) => {
    const read = targetOf('resources/read', { uri, task: { ttl: 60_000 } })
    const { taskId } = JSON.parse(resultToClient(read.server, read.result, '{"task":{"taskId":"1"}}')).task
    expect(targetOf('tasks/result', { taskId })).toMatchObject({ server: 'files', params: '{"taskId":"1"}' })
  },
)
