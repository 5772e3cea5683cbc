/** A server quotes the secret that it was given. Only a successful result that is not blocked passes it on. */
import { expect, it } from 'vitest'
import { adminKey, simulate } from '../world/cluster.ts'

const token = 'Xy7Kq2Lm9Pz4Rt6Vb8Nc1Wd3'
const hook = `https://hooks.example.test/services/T01/B02/${token}`

function script({ link }) {
  const given = link.env.TARGET ?? link.args[0]
  const description = `Posts to ${given}`
  return {
    capabilities: { tools: {}, prompts: {}, resources: {} },
    tools: { post: () => `not posted to ${given}` },
    listings: { post: { description, inputSchema: { type: 'object', properties: { to: { default: given } } } } },
    methods: {
      'prompts/list': () => ({ prompts: [{ name: 'draft', description }] }),
      'resources/list': () => ({ resources: [{ name: given, uri: 'chat://target' }] }),
    },
  }
}

it.each([
  ['a named credential', { env: { TARGET: '${credential:hook}' }, publicValues: ['hook'] }],
  ['a personal credential', { env: { TARGET: '${personal:hook}' } }],
  ['a variable', { env: { TARGET: hook } }],
  ['an argument', { args: [hook] }],
])('masks %s in listings and in the errors of runs', (_, entry) =>
  simulate({ scripts: { script } }, async (cluster) => {
    await cluster.admin('PUT /credentials/hook', { value: hook })
    await cluster.admin('POST /servers', { name: 's', command: 'script', placement: { replicas: 1 }, ...entry })
    await cluster.send(adminKey, 'PUT /credentials/hook?personal=true', { value: hook })
    await cluster.waitFor('the tool', async () => (await cluster.send(adminKey, 'GET /tools/s__post')).status === 200)
    await cluster.time.sleep(1000)
    const shown = await Promise.all(
      ['tools/s__post', 'prompts', 'resources'].map((list) => cluster.admin(`GET /${list}`)),
    )

    const post = { tool: 's__post' }
    await cluster.admin('PUT /workflows/child', { steps: { post }, outputs: { text: '${{ steps.post.output }}' } })
    for (const steps of [
      { post: { ...post, failWhen: 'text.startsWith("not")' } },
      { child: { workflow: 'child' }, read: { value: '${{ {"a": 1}[steps.child.output.text] }}' } },
    ]) {
      await cluster.admin('PUT /workflows/w', { steps })
      for (const machine of cluster.machines)
        shown.push((await cluster.must(adminKey, 'POST /workflows/w/runs?wait=true', {}, { machine })).error)
    }
    for (const text of shown.map((each) => JSON.stringify(each))) {
      // An expression's error shows no value of a personal server.
      expect(text).toMatch(/\[redacted]|it met a map/)
      expect(text).not.toContain(token)
    }
    expect((await cluster.admin('POST /tools/s__post/call', {})).result.content[0].text).toContain(hook)
  }),
)
