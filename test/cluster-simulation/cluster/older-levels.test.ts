/** This build starts on data whose records lack what a later feature level has added, and does right by it. */
import { beforeEach, describe, expect, it } from 'vitest'
import {
  effects,
  filesOf,
  type olderLevels,
  optionsOf,
  storedLevel,
  tenantHeaders,
} from '../../fixtures/releases/older-levels.ts'
import { apply } from '../apply/applying.ts'
import { both, poll, reads, withZones } from '../workflows/with-zones.ts'
import { newestParts, restoreBackup, simulate, workflowState } from '../world/cluster.ts'

function open(name: keyof typeof olderLevels, scenario) {
  const { disks, facts } = storedLevel(name)
  return simulate({ ...optionsOf(name), disks }, (cluster) => scenario(cluster, facts))
}

/** Returns the rollout's status, and the version in force after it. */
async function update(cluster, server: string, patch: object): Promise<string> {
  await cluster.admin(`PATCH /servers/${server}`, patch)
  await cluster.time.sleep(2000)
  const { rollout, version } = await cluster.serverWhen(server, (each) => each.rollout.status !== 'running')
  return `${rollout.status} ${version}`
}

beforeEach(() => void effects.splice(0))

it('places the servers of a file, which level 1 ran on every node or nowhere', () =>
  open('fileServers', async (cluster) => {
    await cluster.time.sleep(30_000)
    for (const name of ['single', 'lock']) {
      const { replicas } = await cluster.admin(`GET /servers/${name}`)
      expect(replicas.filter(({ isServing }) => isServing)).toHaveLength(1)
    }
  }))

it('rolls back a bad update of a server from level 2', () =>
  open('noRollout', async (cluster) => {
    await cluster.serverWhen('versioned', ({ isServing }) => isServing)
    expect(await update(cluster, 'versioned', { env: { VERSION: 'bad' } })).toBe('rolled-back 1')
  }))

describe.each(['oneOffStep', 'oneOffChild'])('a one-off run from level 4 (%s)', (name) => {
  it.each([
    ['goes on while its key is valid', false, ['late']],
    ['is denied once another key has the name of its revoked key', true, []],
  ])('%s', (_, isReplaced, expected) =>
    open(name, async (cluster, { waiting }) => {
      if (isReplaced) {
        await cluster.admin('DELETE /keys/ada')
        await cluster.admin('POST /keys', { name: 'ada', roles: ['operator'], fresh: false })
      }
      await cluster.admin(`POST /runs/${waiting}/signal`, { step: 'go' })
      await cluster.time.sleep(30_000)
      expect(effects).toEqual(expected)
    }),
  )
})

it('prunes a claim from level 6 with a warning, until a run declares it and gives it a source', () =>
  open('claims', async (cluster) => {
    const kindsOf = async (name) =>
      (await cluster.admin(`GET /managed?name=${name}`)).objects.flatMap(({ kind, exists }) => (exists ? kind : []))
    expect(JSON.stringify((await cluster.admin('GET /managed')).objects)).not.toContain('source')
    await apply(cluster, filesOf('a'), { repository: 'first' })
    const { warnings } = await apply(cluster, filesOf('c'), { prune: true, repository: 'second' })
    expect(warnings).toContainEqual(expect.stringMatching(/^pruning group b, .*source was not recorded/))
    expect([await kindsOf('a'), await kindsOf('b')]).toEqual([['group', 'policy', 'role', 'server'], []])
  }))

it("seeds a workflow's record from the runs of level 7, and resolves no alert", () =>
  open('finishedRuns', async (cluster, { runs }) => {
    await cluster.time.sleep(10_000)
    for (const id of runs) await cluster.admin(`DELETE /runs/${id}`)
    await cluster.time.sleep(20_000)
    const { record } = await cluster.admin('GET /workflows/w')
    expect(record).toMatchObject({ lastSuccess: { run: runs[0] }, lastFailure: { run: runs[2] } })
    const { alerts } = await cluster.admin('GET /alerts')
    expect(alerts.find(({ rule }) => rule === 'run_failed').message).toContain('the last 2 runs')
    expect(cluster.lines.filter(({ event }) => event === 'alert-resolved')).toEqual([])
    const states = cluster.machines.map(({ parts }) => parts.cluster.state)
    await cluster.waitFor('equal logs', () => states.every((each) => each.appliedIndex === states[0].appliedIndex))
    expect(new Set(states.map((state) => state.digest())).size).toBe(1)
  }))

it('warns of a rollback to a version whose pause level 7 has not recorded', () =>
  open('pausedVersion', async (cluster) => {
    const { warnings } = await cluster.admin('POST /workflows/w/rollback', {})
    expect(warnings).toEqual([expect.stringContaining('will fire')])
  }))

it('remembers a forced version that has run at level 7, also across a restore', () =>
  open('forcedVersion', async (cluster) => {
    await cluster.serverWhen('versioned', ({ isServing }) => isServing)
    await cluster.time.sleep(2000)
    effects.push('outage')
    for (const process of cluster.processesOf('versioned')) process.exit(1)
    await cluster.time.sleep(1000)
    await restoreBackup(cluster)
    await cluster.time.sleep(5000)
    expect(await update(cluster, 'versioned', { env: { VERSION: 'bad' } })).toBe('rolled-back 2')
  }))

it("does not say that a user's files from level 7 were kept while the server looks elsewhere", () =>
  open('userVolume', async (cluster, { key }) => {
    async function noticeAfter(patch) {
      expect(await update(cluster, 'notes', patch)).toMatch(/^complete/)
      const { result } = await cluster.must(key, 'POST /tools/notes__add/call', { arguments: { note: 'new' } })
      return result.content.at(-1).text
    }
    await cluster.serverWhen('notes', ({ isServing }) => isServing)
    // The volume's record does not say how the server finds it, until the user's first process adds that.
    await cluster.must(key, 'POST /tools/notes__add/call', { arguments: { note: 'upgraded' } })
    expect(await noticeAfter({ volume: { home: null } })).toContain('may not find your earlier files')
    expect(await noticeAfter({ env: { VERSION: '2' } })).toContain('may not find your earlier files')
    expect(await noticeAfter({ volume: { home: true } })).toContain('stored in your volume.')
  }))

it('keeps the unknown outcome of an attempt from level 8 when a later one fails', () =>
  open('unknownAttempt', async (cluster, { id }) => {
    effects.push('pay')
    const task = () => newestParts(cluster)().cluster.module(workflowState).tables.tasks.get(`${id}/a`)
    expect(task().effect).toBeUndefined()
    await cluster.time.sleep(60_000)
    const { failed } = await cluster.admin('GET /workflows/w/memory')
    expect([effects, task().effect, failed.length]).toEqual([['pay', 'pay'], 'possible', 1])
  }))

it('fails if two servers list a deduplication key that level 8 has stored with a masked value', () =>
  withZones({ disks: storedLevel('maskedKey').disks }, async ({ list, unmask, outcome, writes }) => {
    const steps = { ...reads, write: poll(both) }
    list({ s: [1], t: [1, 2] })
    expect(await outcome({ steps })).toMatch(/deduplication key equals one from server.*api\.public/)
    await unmask()
    expect(await outcome({ steps })).toMatch(/only one of the two was handled/)
    expect(writes()).toEqual([])
  }))

it("repeats no item whose key level 8 has stored with a tenant's name masked", () =>
  withZones({ headers: tenantHeaders, disks: storedLevel('maskedTenant').disks }, async ({ list, outcome, writes }) => {
    list({ s: [2, 3].map((id) => ({ id, tenant: 'production' })) })
    const steps = { s: reads.s, write: poll('steps.s.output.body', '[item.tenant, item.id]') }
    expect([await outcome({ steps }), writes()]).toEqual(['succeeded', [3]])
  }))
