/** A cluster with a few people and one server, for the tests of settings. */
import { adminKey, simulate } from '../world/cluster.ts'

export const keyOf = (name) => (name === 'admin' ? adminKey : `the-key-of-${name}-0123456789`)
const rolesOf = { admin: 'admin', ops: 'operator', ada: 'analyst', bob: 'client' }
export const apiKeys = Object.entries(rolesOf).map(([name, role]) => ({ name, key: keyOf(name), roles: [role] }))

export const analyst = { tools: ['sql__read'] }
export const jwt = { issuer: 'https://id.example.org', audience: 'quorate' }
export const login = { clientId: 'dashboard', clientSecret: 'the-secret-of-the-client' }
export const noDrop = { name: 'no-drop', tools: ['sql__drop'], deny: 'nobody drops tables' }

export function play(scenario, options = {}) {
  const scripts = { sql: () => ({ tools: { read: () => 'rows', drop: () => 'dropped' } }) }
  const config = { auth: { apiKeys }, mcpServers: { sql: { command: 'sql', sandbox: true } }, ...options.config }
  return simulate({ scripts, ...options, config }, async (cluster) => {
    await cluster.serverWhen('sql', ({ isServing }) => isServing)
    return scenario(cluster, helpersOf(cluster))
  })
}

function helpersOf(cluster) {
  const call = (who, tool, machine?) => cluster.send(keyOf(who), `POST /tools/sql__${tool}/call`, {}, { machine })
  const warnings = async (machine?) => (await cluster.admin('GET /status', undefined, { machine })).warnings.join('\n')
  return {
    call,
    warnings,
    /** What every running node lets the people do, as `WHO TOOL`. It fails if the nodes disagree. */
    async allowed() {
      await cluster.serverWhen('sql', ({ isServing }) => isServing)
      const answers = new Set()
      for (const machine of cluster.machines.filter(({ node }) => node !== null)) {
        const calls = []
        for (const who of ['ada', 'bob'])
          for (const tool of ['read', 'drop'])
            if ((await cluster.waitFor('an answer', () => decided(call(who, tool, machine)))).status === 200)
              calls.push(`${who} ${tool}`)
        answers.add(calls.join(', '))
      }
      if (answers.size > 1) throw new Error(`the nodes disagree: ${[...answers].join(' | ')}`)
      return [...answers][0]
    },
    async origins() {
      const { settings } = await cluster.admin('GET /settings')
      return Object.fromEntries(settings.map(({ key, source, nodes }) => [key, [source, ...nodes].join(' ')]))
    },
    warned: (pattern) => cluster.waitFor(`a warning like ${pattern}`, async () => pattern.test(await warnings())),
    async quiet() {
      let last
      await cluster.waitFor(
        () => `no warning, but: ${last}`,
        async () => (last = await warnings()) === '',
      )
    },
    async refusal(route, body?, who = 'admin') {
      const { status, body: answer } = await cluster.send(keyOf(who), route, body)
      return `${status} ${answer.error?.message}`
    },
    async reload(machine, edit) {
      edit(machine.config)
      await cluster.admin('POST /config/reload', {}, { machine })
      await cluster.time.sleep(2000)
    },
    /** `edit` turns the lost file into the one that the node starts with. */
    async replace(machine, edit) {
      machine.cutPower()
      machine.wipe()
      edit(machine.config)
      const route = `POST /nodes/${machine.id}/replace`
      await cluster.waitFor('the replacement', async () => (await cluster.send(adminKey, route, {})).status === 200)
      await cluster.time.sleep(3000)
      await cluster.start()
      await cluster.waitFor('its vote', async () => (await cluster.admin('GET /raft')).voters.includes(machine.id))
    },
  }
}

async function decided(sent) {
  const answer = await sent
  return [200, 401, 403, 404].includes(answer.status) && answer
}
