/** A real Gitea as an HTTP API, with its own Swagger document, and as the sender of a webhook. */
import { expect, it, onTestFinished } from 'vitest'
import { startLocalCluster } from '../../scripts/lib/local-cluster.ts'
import { api } from '../../scripts/lib/workflow-api.ts'
import { modernRequest } from '../e2e/modern-client.ts'
import { answers, apiKeysOf, keyOf, send, sendUntil } from '../e2e/security/principals.ts'
import { waitFor } from '../wait.ts'
import { startGitea } from './gitea.ts'

const repo = { owner: 'bot', repo: 'app' }
const greet = {
  name: 'greet',
  webhook: { verify: 'github', when: 'has(body.issue) && !has(body.comment)' },
  steps: {
    list: {
      tool: 'bot__issueListIssues',
      arguments: { ...repo, limit: 2 },
      pages: { items: 'output.body', while: 'output.next != null', next: '${{ output.next }}' },
    },
    comment: {
      forEach: 'steps.list.output',
      concurrencyMax: 1,
      once: 'item.id',
      tool: 'bot__issueCreateComment',
      arguments: { ...repo, index: '${{ item.number }}', body: { body: 'Thank you.' } },
    },
  },
}

it('comments once on each issue after an agent has filed one, although the node dies during a POST', async () => {
  const gitea = await startGitea()
  const tokens = { bot: gitea.tokenOf('bot'), ada: gitea.tokenOf('ada') }
  const direct = (route, body?) =>
    api(gitea, route.replace(' ', ' /api/v1'), body, { authorization: `token ${tokens.bot}` })
  await direct('POST /user/repos', { name: 'app' })
  for (const title of 'abcd') await direct('POST /repos/bot/app/issues', { title })

  const apiKeys = apiKeysOf({ admin: 'admin', ada: 'client' })
  const cluster = await startLocalCluster({ nodes: 1, config: { auth: { apiKeys } } })
  onTestFinished(() => cluster.stop())
  const [node] = cluster.nodes
  const admin = async (route, given?) => {
    const { body } = await send(node, 'admin', route, given)
    expect(body.error).toBeFalsy()
    return body
  }
  await admin('PUT /credentials/bot', { value: tokens.bot })
  const url = `${gitea.url}/api/v1`
  // Gitea repeats a token from the query in its links.
  const entries = {
    bot: { url: `${url}?token=\${credential:bot}` },
    tracker: { url, headers: { Authorization: 'token ${personal:token}' } },
  }
  for (const [name, entry] of Object.entries(entries)) {
    await admin('POST /servers', {
      name,
      ...entry,
      api: { openapi: `${gitea.url}/swagger.v1.json` },
      allow: ['issue*'],
    })
    await sendUntil(node, 'admin', `GET /servers/${name}`, ({ status }) => status === 'ready')
  }
  expect((await admin('PUT /workflows/greet', greet)).warnings).toEqual([])
  const { secret } = await admin('POST /workflows/greet/webhook-secret', {})
  const config = { url: `${node.url}/v1/hooks/greet`, content_type: 'json', secret }
  await direct('POST /repos/bot/app/hooks', { type: 'gitea', active: true, events: ['issues'], config })

  let posts = 0
  gitea.withholds = ({ method, url: path }) => method === 'POST' && path.includes('/comments') && ++posts === 3
  await send(node, 'ada', 'PUT /credentials/token?personal=true', { value: tokens.ada })
  const filing = { name: 'tracker__issueCreateIssue', arguments: { ...repo, body: { title: 'e' } } }
  const headers = { authorization: `Bearer ${keyOf('ada')}` }
  const { result } = await modernRequest(node.mcpUrl, 'tools/call', filing, { headers })
  expect(result.structuredContent).toMatchObject({ status: 201, body: { number: 5, user: { login: 'ada' } } })

  await waitFor('the third comment', () => posts === 3, 60_000)
  await node.kill('SIGKILL')
  await node.restart()
  const [{ id }] = (await sendUntil(node, 'admin', 'GET /runs', ({ runs }) => runs?.length)).runs
  await sendUntil(node, 'admin', `GET /runs/${id}`, (run) => JSON.stringify(run).includes('"status":"unknown"'))
  await admin(`POST /runs/${id}/resolve`, { step: 'comment[2]', outcome: 'succeeded' })
  await sendUntil(node, 'admin', `GET /runs/${id}`, ({ status }) => status === 'succeeded')

  await direct('PATCH /repos/bot/app/issues/1', { title: 'Edited' })
  await sendUntil(
    node,
    'admin',
    'GET /runs',
    ({ runs }) => runs.length > 1 && runs.every(({ status }) => status === 'succeeded'),
  )
  expect((await direct('GET /repos/bot/app/issues')).map(({ comments }) => comments)).toEqual([1, 1, 1, 1, 1])
  expect(posts).toBe(5)
  for (const token of Object.values(tokens)) expect(answers.join()).not.toContain(token)
})
