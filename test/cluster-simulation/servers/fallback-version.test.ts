/** A failed update returns to the last version that has run, whatever the replicas are doing at that moment. */
import { describe, expect, it } from 'vitest'
import { adminKey, simulate } from '../world/cluster.ts'

const version = (VERSION: string, more = {}) => ({ env: { VERSION }, ...more })

function scenario(entry, play, config = {}) {
  const started: string[] = []
  let isDown = false
  async function script(process) {
    const { VERSION } = process.link.env
    started.push(VERSION)
    await process.sleep(100)
    if (VERSION.startsWith('bad') || (isDown && VERSION !== 'repair')) throw new Error('cannot start')
    return { tools: { read: () => VERSION, write: () => VERSION } }
  }
  return simulate({ scripts: { script }, config }, async (cluster) => {
    const rollout = { healthyMs: 200 }
    await cluster.admin('POST /servers', { name: 's', command: 'script', rollout, ...version('first'), ...entry })
    await cluster.time.sleep(3000)
    await play({
      cluster,
      started,
      /** Returns the rollout's status, and the version in force after it. */
      async update({ force = false, ...patch }, key = adminKey) {
        await cluster.must(key, `PATCH /servers/s?force=${force}`, patch)
        await cluster.time.sleep(2000)
        const view = await cluster.serverWhen('s', (each) => each.rollout.status !== 'running')
        return `${view.rollout.status} ${view.version}`
      },
      async beginOutage(ms = 1000) {
        isDown = true
        for (const process of cluster.processesOf('s')) process.exit(1)
        await cluster.time.sleep(ms)
      },
      async answer() {
        isDown = false
        await cluster.serverWhen('s', ({ isServing }) => isServing)
        return (await cluster.admin('POST /tools/s__read/call', {})).result.content[0].text
      },
    })
  })
}

describe.each([{}, { replicas: 1 }, { replicas: 1, exclusive: true }])('with the placement %j', (placement) => {
  it.each([1000, 40_000])('rolls a broken update back after an outage of %i ms, and takes a repair', (ms) =>
    scenario({ placement }, async ({ update, beginOutage, answer }) => {
      await beginOutage(ms)
      expect(await update(version('bad'))).toBe('rolled-back 1')
      expect(await update(version('repair'))).toBe('complete 3')
      expect(await answer()).toBe('repair')
    }),
  )

  it.each([0, 40_000])('skips a version that has not run for %i ms', (ms) =>
    scenario({ placement }, async ({ cluster, update, answer }) => {
      await update(version('bad', { force: true }))
      await cluster.time.sleep(ms)
      expect(await update(version('bad too'))).toBe('rolled-back 1')
      expect(await answer()).toBe('first')
    }),
  )

  it('does not start the fallback during a repair that works', () =>
    scenario({ placement }, async ({ update, started }) => {
      await update(version('bad', { force: true }))
      started.length = 0
      expect(await update(version('repair'))).toBe('complete 3')
      expect(started).not.toContain('first')
    }))

  it.each([0, 40_000])('shows a version as failed if it was corrected after %i ms without a start', (ms) =>
    scenario({ placement, ...version('bad') }, async ({ cluster, update, answer }) => {
      await cluster.time.sleep(ms)
      await update(version('repair'))
      expect(await answer()).toBe('repair')
      expect((await cluster.admin('GET /servers/s/versions')).versions).toMatchObject([
        { status: 'failed', reason: expect.stringMatching(/^on n\d: ./) },
        { status: 'healthy', reason: '' },
      ])
    }),
  )

  it('applies an update at once if no version has run', () =>
    scenario({ placement, ...version('bad') }, async ({ update }) => {
      expect(await update(version('bad too'))).toBe('none 2')
    }))
})

it('denies a tool during an outage, and keeps that when the next update fails', () =>
  scenario({}, async ({ update, beginOutage }) => {
    await beginOutage()
    expect(await update({ deny: { tools: ['write'] } })).toBe('none 2')
    expect(await update(version('bad'))).toBe('rolled-back 2')
  }))

it('rolls a paused repair back to the version that has run, even if that is the oldest of ten', () =>
  scenario({ rollout: { onFailure: 'pause' } }, async ({ cluster, update, answer }) => {
    for (let count = 0; count < 9; count += 1) await update(version(`bad ${count}`, { force: true }))
    expect(await update(version('bad'))).toBe('paused 11')
    expect((await cluster.admin('POST /servers/s/rollback', {})).restored).toBe(1)
    expect(await answer()).toBe('first')
  }))

it("does not let an operator's failing update undo an admin's restriction", () =>
  scenario({ env: { VERSION: 'first', API_TOKEN: 'a-secret-value' } }, async ({ cluster, update }) => {
    const { key } = await cluster.admin('POST /keys', { name: 'olga', roles: ['operator'] })
    await update(version('bad', { force: true, deny: { tools: ['write'] } }))
    expect(await update({ startTimeoutMs: 9000 }, key)).toBe('none 3')
  }))
