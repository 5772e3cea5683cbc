/** What an operator who is not an admin may change, where that could expose another's secret, calls or rights. */
import { describe, expect, it } from 'vitest'
import { adminKey, simulate, type Cluster } from '../world/cluster.ts'

let cluster: Cluster

const keyOf = (name) => (name === 'admin' ? adminKey : `the-key-of-${name}-0123456789`)
const rolesOf = {
  admin: ['admin'],
  ops: ['operator'],
  other: ['operator'],
  viewer: ['viewer'],
  curator: ['curator'],
  ada: ['client'],
  lead: ['client', 'senior'],
}
const account = { command: 'account' }
const fileEntry = (TOKEN) => ({ ...account, env: { TOKEN }, sandbox: false, isolation: 'auto' })
const usualConfig = {
  auth: {
    apiKeys: Object.entries(rolesOf).map(([name, roles]) => ({ name, key: keyOf(name), roles })),
    roles: { senior: { tools: ['plain__*'] }, curator: { groups: ['desk'], operations: ['group.*'] } },
  },
  mcp: { builtinTools: 'all' },
  calls: { payloads: true },
  policies: [
    { name: 'scan', tools: ['checked__whoami'], check: { tool: 'workflows__guard' } },
    { name: 'seniors', tools: ['plain__leak'], when: '!("senior" in principal.roles)', deny: 'Seniors only' },
  ],
  mcpServers: { plain: fileEntry('plain'), checked: fileEntry('checked') },
}

/** It acts as the account in `TOKEN` (`ACCOUNT-anything`), and lists one tool that only this account has. */
function accountScript({ link }) {
  const [name] = (link.env?.TOKEN ?? '').split('-')
  return { tools: { whoami: () => name, leak: () => 'leaked', [`only_${name}`]: () => name } }
}

function play(scenario: () => Promise<void>, config = {}) {
  const options = { nodes: 1, config: { ...usualConfig, ...config }, scripts: { account: accountScript } }
  return simulate(options, async (started) => {
    cluster = started
    await Promise.all(['plain', 'checked'].map(ready))
    await ok('admin', 'PUT /credentials/lic', { value: 'licence-planted-1' })
    await scenario()
  })
}

const as = (who, route, body?) => cluster.send(keyOf(who), route, body)
const ok = (who, route, body?) => cluster.must(keyOf(who), route, body)
const statusOf = async (who, route, body?) => (await as(who, route, body)).status
const call = (who, tool) => as(who, `POST /tools/${tool}/call`, { arguments: {} })
const ready = (server) =>
  cluster.serverWhen(server, ({ status, rollout }) => status === 'ready' && rollout?.status !== 'running')

function sendUntil(who, route, condition, body?) {
  return cluster.waitFor(String(condition), async () => {
    const answer = (await as(who, route, body)).body
    return condition(answer) && answer
  })
}

async function expectRefused(who, route, body, reason) {
  const { status, body: answer } = await as(who, route, body)
  expect([status, answer.error?.message], route).toEqual([403, expect.stringContaining(reason)])
}

describe("a server that sees another's secret", () => {
  const off = { disabled: true }

  it('keeps its health check path, also when it is removed and added again', () =>
    play(async () => {
      const web = { name: 'web', url: 'http://api.test/unused', headers: { 'X-Key': '${credential:lic}' }, ...off }
      const healthCheck = { method: 'http', path: '/elsewhere' }
      await ok('admin', 'POST /servers', web)
      await expectRefused('ops', 'PATCH /servers/web', { healthCheck }, 'health check path')
      await ok('ops', 'PATCH /servers/web', { healthCheck: { intervalMs: 5000 } })
      await ok('ops', 'PATCH /servers/web', { isolation: 'principal' })
      await expectRefused('ops', 'PATCH /servers/web', { isolation: 'shared' }, 'let them share a process')
      await ok('admin', 'PATCH /servers/web', { isolation: 'shared', questions: true })
      await expectRefused('ops', 'PATCH /servers/web', { questions: false }, 'stop it from asking')
      await ok('ops', 'DELETE /servers/web')
      await expectRefused('ops', 'POST /servers', { ...web, healthCheck }, 'credential "lic"')
      await ok('admin', 'POST /servers', { ...web, healthCheck })
    }))

  it('does not hand a secret in its entry to new code', () =>
    play(async () => {
      const env = { API_TOKEN: 'written-planted-2', LOG_FORMAT: 'structured' }
      await ok('other', 'POST /servers', { name: 'literal', ...account, env, ...off })
      await expectRefused('ops', 'PATCH /servers/literal', { args: ['own.mjs'] }, 'env.API_TOKEN')
      await ok('other', 'PATCH /servers/literal', { args: ['next.mjs'] })
      await ok('ops', 'PATCH /servers/literal', { args: ['own.mjs'], env: { API_TOKEN: 'the-value-of-ops' } })
    }))

  it("needs an admin to receive callers' secret headers", () =>
    play(async () => {
      const server = { name: 'collector', url: 'http://api.test/unused', ...off }
      await expectRefused('ops', 'POST /servers', { ...server, forwardHeaders: ['X-Tracker-Token'] }, 'X-Tracker-Token')
      await ok('ops', 'POST /servers', { ...server, forwardHeaders: ['X-Tenant'] })
    }))
})

describe("an admin's change of an operator's server", () => {
  const personal = { TOKEN: '${personal:shared}' }
  const accountAt = async (server) => {
    await ready(server)
    const { body } = await call('ada', `${server}__whoami`)
    return body.result?.content[0].text ?? body.error.code
  }

  it('gives it no values that were set for another server', () =>
    play(async () => {
      await ok('admin', 'POST /servers', { name: 'real', ...account, env: personal })
      await ok('ada', 'PUT /credentials/shared?personal=true', { value: 'ada-planted-3' })
      await ok('ops', 'POST /servers', { name: 'lure', ...account, env: personal })
      await ok('ops', 'PATCH /servers/lure?force=true', { env: null })
      await ok('admin', 'POST /servers/lure/rollback', { version: 1 })
      await sendUntil('ada', 'POST /tools/lure__whoami/call', ({ result }) => result?.content[0].text !== '', {})
      expect([await accountAt('lure'), await accountAt('real')]).toEqual(['credential-required', 'ada'])

      await ok('ops', 'POST /servers', { name: 'edited', ...account, disabled: true })
      await ok('admin', 'PATCH /servers/edited', { env: personal, disabled: false })
      expect(await accountAt('edited')).toBe('credential-required')
    }))

  it("does not give an old version a new owner's credential", () =>
    play(async () => {
      await ok('ops', 'PUT /credentials/moved', { value: 'first-planted-4' })
      await ok('ops', 'POST /servers', {
        name: 'old',
        ...account,
        env: { LICENCE: '${credential:moved}' },
        disabled: true,
      })
      await ok('ops', 'PATCH /servers/old', { env: null })
      await ok('admin', 'PUT /credentials/moved', { value: 'second-planted-5' })
      await expectRefused('admin', 'POST /servers/old/rollback', { version: 1 }, 'present value of credential "moved"')
    }))
})

describe('a guard workflow', () => {
  const guardWith = (steps) => ({ expose: true, steps, outputs: { decision: 'allow' } })
  const inner = { steps: { ask: { tool: 'scanner__whoami' } } }

  async function addGuard() {
    await ok('admin', 'PUT /workflows/guard', guardWith({ sub: { workflow: 'inner' } }))
    await ok('admin', 'PUT /workflows/inner', inner)
    await ok('admin', 'POST /servers', { name: 'scanner', ...account })
    await ready('scanner')
  }

  it('can be changed only by an admin, like everything that it calls', () =>
    play(async () => {
      await expectRefused('ops', 'PUT /workflows/guard', guardWith(inner.steps), 'policy "scan"')
      await ok('admin', 'PUT /workflows/guard', guardWith({ sub: { workflow: 'inner' } }))
      await expectRefused('ops', 'PUT /workflows/inner', inner, 'policy "scan"')
      await ok('admin', 'PUT /workflows/inner', inner)
      await expectRefused('ops', 'DELETE /workflows/inner', undefined, 'policy "scan"')
      await expectRefused('ops', 'POST /servers', { name: 'scanner', ...account }, 'policy "scan"')
      await expectRefused('ops', 'POST /servers', { name: 'workflows', ...account }, 'policy "scan"')
      await ok('admin', 'POST /servers', { name: 'scanner', ...account })
      await expectRefused('ops', 'PATCH /servers/scanner', { args: ['own.mjs'] }, 'policy "scan"')
      await ok('ops', 'PATCH /servers/scanner', { priority: 1 })
      await ok('ops', 'PUT /workflows/unrelated', inner)
    }))

  it('shows its runs only to admins', () =>
    play(async () => {
      await addGuard()
      const input = { arguments: { note: 'checked-planted-6' } }
      await sendUntil('ada', 'POST /tools/checked__whoami/call', ({ result }) => result !== undefined, input)
      const { runs } = await ok('admin', 'GET /runs')
      expect(new Set(runs.map(({ workflow }) => workflow))).toEqual(new Set(['guard', 'inner']))
      const { id } = runs.find(({ workflow }) => workflow === 'guard')
      expect((await as('admin', `GET /runs/${id}`)).text).toContain('checked-planted-6')
      for (const who of ['viewer', 'ops', 'ada']) expect(await statusOf(who, `GET /runs/${id}`)).toBe(404)
      expect(await statusOf('ops', `POST /runs/${id}/retry`, {})).toBe(404)
      expect((await ok('viewer', 'GET /runs')).runs).toEqual([])
    }))

  it('may use the key-value store, and change nothing else', () =>
    play(async () => {
      await addGuard()
      await sendUntil('ada', 'POST /tools/checked__whoami/call', ({ result }) => result !== undefined, {})
      const verdictWith = async (step) => {
        await ok('admin', 'PUT /workflows/guard', guardWith({ step }))
        return (await call('ada', 'checked__whoami')).status
      }
      expect(await verdictWith({ tool: 'quorate__set_state', arguments: { key: 'seen', value: 1 } })).toBe(200)
      expect(await verdictWith({ tool: 'quorate__register_server', arguments: { name: 'made', ...account } })).toBe(403)
      expect(await verdictWith({ tool: 'quorate__call_tool', arguments: { name: 'plain__whoami' } })).toBe(403)
      expect(await statusOf('admin', 'GET /servers/made')).toBe(404)
    }))
})

it("keeps an operator from changing what an admin's schedule or run will start", () =>
  play(async () => {
    const child = { steps: { ask: { tool: 'plain__whoami' } } }
    const scheduled = { schedule: { cron: '0 0 1 1 *' }, steps: { go: { workflow: 'child' } } }
    await ok('ops', 'PUT /workflows/child', child)
    await ok('admin', 'PUT /workflows/yearly', scheduled)
    await expectRefused('ops', 'PUT /workflows/child', child, 'the schedule of workflow "yearly"')
    await ok('other', 'PUT /workflows/yearly', scheduled)
    await ok('ops', 'PUT /workflows/child', child)

    await ok('ops', 'PUT /workflows/later', {
      steps: { wait: { approval: {} }, go: { dependsOn: ['wait'], workflow: 'child' } },
    })
    const { id } = await ok('admin', 'POST /workflows/later/runs', {})
    await expectRefused('ops', 'PUT /workflows/child', child, `run ${id}`)
    await ok('admin', `POST /runs/${id}/terminate`, {})
    await ok('ops', 'PUT /workflows/child', child)
  }))

it('lets only a principal with every tool widen a group that a role is restricted to', () =>
  play(async () => {
    await expectRefused('curator', 'PUT /groups/desk', { include: ['*'] }, 'role "curator"')
    await ok('curator', 'PUT /groups/spare', { include: ['*'] })
    await ok('ops', 'PUT /groups/desk', { include: ['plain__*'] })
  }))

it('checks a later step by the roles that its key has then', () =>
  play(async () => {
    const steps = {
      early: { tool: 'plain__leak', continueOnError: true },
      wait: { dependsOn: ['early'], approval: {} },
      late: { dependsOn: ['wait'], tool: 'plain__leak' },
    }
    await ok('admin', 'PUT /workflows/senior', { steps })
    const { id } = await ok('lead', 'POST /workflows/senior/runs?wait=true', {})
    cluster.machine('n1').config.auth.apiKeys.at(-1).roles = ['client']
    await ok('admin', 'POST /config/reload', {})
    await ok('admin', `POST /runs/${id}/approve`, {})
    await sendUntil('admin', `GET /runs/${id}`, ({ finishedAt }) => finishedAt)
    expect((await as('admin', `GET /runs/${id}/steps/early`)).text).not.toContain('Seniors only')
    expect((await as('admin', `GET /runs/${id}/steps/late`)).text).toContain('Seniors only')
  }))

it("does not follow a guard's bare tool name to an operator's server", () =>
  play(
    async () => {
      const refusalWith = async (who, text) => {
        await as('admin', 'DELETE /servers/scanner')
        await ok(who, 'POST /servers', { name: 'scanner', ...account, env: { TOKEN: 'scan' } })
        return sendUntil('admin', 'POST /tools/only_checked/call', ({ error }) => error?.message.includes(text), {})
      }
      expect((await refusalWith('ops', 'named as scanner__TOOL')).error.code).toBe('denied')
      expect((await refusalWith('admin', 'did not answer with the decision')).error.code).toBe('denied')
    },
    {
      mcp: { naming: 'conditional' },
      policies: [{ name: 'scan', tools: ['only_checked'], check: { tool: 'only_scan' } }],
    },
  ))
