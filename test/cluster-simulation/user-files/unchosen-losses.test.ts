/** No change hides a user's files, or shares them, without saying so. */
import { expect, it, vi } from 'vitest'
import { leavesFilesBehind } from '../../../src/model/server/volume.ts'
import { entries, inOffice } from './office.ts'
import { OperatingError } from '../world/cluster.ts'

const timeout = new OperatingError('timeout', 'no answer')

it('says that a volume without "per" is the team\'s, however it is requested', () =>
  inOffice({ nodes: 1 }, async ({ cluster }) => {
    const note = expect.stringMatching(/keeps the team's data.*set volume\.per to principal/)
    const volume = { bytesMax: '2GiB' }
    const entry = { command: 'notes', volume }
    expect((await cluster.admin('POST /servers', { name: 'a', ...entry })).defaults).toContainEqual(note)
    expect((await cluster.admin('PUT /servers/b?dryRun=true', { entry })).defaults).toContainEqual(note)
    await cluster.admin('POST /servers', { name: 'b', command: 'notes', state: 'stateless' })
    expect((await cluster.admin('PUT /servers/b?dryRun=true', { entry })).defaults).toContainEqual(note)
    for (const query of ['?dryRun=true', ''])
      expect((await cluster.admin(`PATCH /servers/b${query}`, { volume })).notes).toContainEqual(note)
    expect((await cluster.admin('PATCH /servers/a', { volume: { bytesMax: '3GiB' } })).notes).not.toContainEqual(note)
  }))

it('needs consent for an update that may hide files which a busy node has not counted', () =>
  inOffice({}, async ({ cluster, add }) => {
    await add('layer')
    await add('home')
    await add('elsewhere', { ...entries.layer, placement: { where: { node: 'n1' } } })
    const losses = async (server: string, patch: object) =>
      (await cluster.admin(`PATCH /servers/${server}?dryRun=true`, patch)).warnings.filter(leavesFilesBehind)
    const hiding = { env: { MODE: 'quiet' } }
    expect(await losses('layer', hiding)).toEqual([])

    for (const { parts } of cluster.machines) {
      const { rpc } = parts.peers
      const request = rpc.request.bind(rpc)
      vi.spyOn(rpc, 'request').mockImplementation((node, method, ...rest) =>
        node === 'n3' && method.name === 'user-files.find' ? Promise.reject(timeout) : request(node, method, ...rest),
      )
    }
    expect(await losses('layer', hiding)).toEqual([expect.stringMatching(/^n3 did not answer in time/)])
    expect(await losses('home', { env: { API_TOKEN: 'another-secret-0123' } })).toHaveLength(1)

    const harmless: [string, object][] = [
      ['elsewhere', hiding],
      ['home', hiding],
      ['home', { args: ['--verbose'] }],
      ['home', { volume: entries.volume.volume }],
      ['layer', { timeoutMs: 5000 }],
      ['layer', { lostState: 'fail' }],
      ['layer', { domains: ['notes'] }],
      ['layer', { metadata: { description: 'Notes' } }],
      ['layer', { rollout: { healthyMs: 500 } }],
      ['layer', { disabled: true }],
    ]
    for (const [server, patch] of harmless) expect(await losses(server, patch), JSON.stringify(patch)).toEqual([])
  }))

it('only warns of the files on a node that is already down', () =>
  inOffice({}, async ({ cluster, add }) => {
    await add('layer')
    cluster.machine('n3').kill()
    await cluster.time.sleep(30_000)
    const { warnings } = await cluster.admin('PATCH /servers/layer?dryRun=true', { env: { MODE: 'quiet' } })
    expect(warnings.filter(leavesFilesBehind)).toEqual([])
    expect(warnings).toContainEqual(expect.stringContaining('on n3 could not be counted'))
  }))

it('needs consent if no node says which files in the volume the next version would find', () =>
  inOffice({ nodes: 1 }, async ({ cluster, add }) => {
    await add('s', { command: 'npx', args: ['-y', 'notes@1.0.0'], package: true, volume: true })
    const losses = async () =>
      (await cluster.admin('PATCH /servers/s?dryRun=true', { env: { A: 'b' } })).warnings.filter(leavesFilesBehind)
    expect(await losses()).toEqual([])
    const { rpc } = cluster.machine('n1').parts.peers
    const request = rpc.request.bind(rpc)
    vi.spyOn(rpc, 'request').mockImplementation((node, method, ...rest) =>
      method.name === 'packages.files-lost-by' ? Promise.reject(timeout) : request(node, method, ...rest),
    )
    expect(await losses()).toEqual([expect.stringMatching(/^n1 did not answer in time/)])
  }))

it('pauses the triggers that a key takes over without the files, and no others', () =>
  inOffice({ nodes: 1 }, async ({ cluster, add, hire, write }) => {
    await add('volume')
    const steps = { read: { tool: 'volume__read' } }
    const timer = { schedule: { cron: '0 0 1 1 *' }, steps, outputs: { notes: '${{ steps.read.output }}' } }
    const roles = ['operator']
    async function leave(name: string, { hasFiles = true, isRevoked = true } = {}) {
      const key = await hire(name, { roles })
      if (hasFiles) await write(key, 'volume', 'diary')
      await cluster.must(key, `PUT /workflows/${name}`, { ...timer, webhook: { verify: 'token' } })
      if (isRevoked) await cluster.admin(`DELETE /keys/${name}`)
    }
    async function pausesOf(name: string) {
      const { schedule, webhook } = await cluster.admin(`GET /workflows/${name}`)
      return [schedule.paused, webhook.paused]
    }
    await leave('bystander')
    for (const [name, route] of Object.entries({ ada: 'POST /keys', bob: 'POST /invitations' })) {
      await leave(name)
      const { warnings } = await cluster.admin(route, { name, roles, fresh: false })
      expect(warnings.join('\n')).toContain(`"quorate person transfer key:${name} key:${name}"`)
      expect(warnings.join('\n')).toContain(`"quorate workflow resume NAME" for: ${name}`)
      expect(await pausesOf(name)).toEqual([true, true])
    }
    await cluster.admin('POST /people/transfer', { from: 'key:ada', to: 'key:ada' })
    await cluster.admin('POST /workflows/ada/resume', {})
    expect([await pausesOf('ada'), await pausesOf('bystander')].flat()).toEqual([false, false, false, false])

    const plainUses = [
      [{ hasFiles: false }, false],
      [{ hasFiles: false }, undefined],
      [{}, true],
      [{}, undefined],
      [{ isRevoked: false }, false],
    ] as const
    for (const route of ['keys', 'invitations'])
      for (const [index, [earlier, fresh]] of plainUses.entries()) {
        const name = `${route}${index}`
        await leave(name, earlier)
        await cluster.admin(`POST /${route}`, { name, roles, fresh }).catch((error) => {
          if (!('isRevoked' in earlier)) throw error
        })
        expect(await pausesOf(name), name).toEqual([false, false])
      }
  }))

it("keeps a schedule on its key's files if a node's file replaces that key, until they are transferred", () =>
  inOffice({ nodes: 1 }, async ({ cluster, add, editFiles, write }) => {
    await add('volume')
    const [old, next] = ['old', 'new'].map((age) => `the-${age}-key-of-ci-0123456789abcdef`)
    await editFiles((config) => config.auth.apiKeys.push({ name: 'ci', key: old, roles: ['operator'] }))
    await write(old, 'volume', 'diary')
    await cluster.must(old, 'PUT /workflows/w', {
      schedule: { cron: '* * * * *' },
      steps: { read: { tool: 'volume__read' } },
      outputs: { notes: '${{ steps.read.output }}' },
    })
    async function nextRead() {
      await cluster.time.sleep(65_000)
      const { runs } = await cluster.admin('GET /runs?workflow=w')
      const [{ id }] = runs.filter((run) => run.finishedAt).toSorted((a, b) => b.createdAt - a.createdAt)
      return JSON.stringify((await cluster.admin(`GET /runs/${id}`)).outputs)
    }
    await editFiles((config) => (config.auth.apiKeys.at(-1).key = next))
    expect(await nextRead()).toContain('diary')
    await cluster.admin('POST /people/transfer', { from: 'ci', to: 'ci' })
    await write(next, 'volume', 'letter')
    expect(await nextRead()).toMatch(/diary.*letter/)
  }))
