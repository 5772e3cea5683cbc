/** The CLI asks for consent if a preview names a loss. The previews of ordinary changes name none. */
import { expect, it } from 'vitest'
import { leavesFilesBehind, unusedVolume } from '../../../src/model/server/volume.ts'
import { endedSecretText } from '../../../src/features/workflows/webhooks/secrets.ts'
import { adminKey, simulate } from '../world/cluster.ts'

const scripts = {
  notes: ({ files }) => ({ tools: { add: () => (files?.write('notes', 'a'), 'saved') } }),
}

async function addAndUse(cluster, name: string, keys: object) {
  await cluster.admin('POST /servers', JSON.stringify({ name, command: 'notes', ...keys }))
  await cluster.serverWhen(name, ({ isServing, updating }) => isServing && !updating)
  await cluster.admin(`POST /tools/${name}__add/call`, {})
}

it('finds no files that an ordinary update would leave behind', () =>
  simulate({ scripts }, async (cluster) => {
    await addAndUse(cluster, 's', {})
    const losses = async (patch: object) =>
      (await cluster.admin('PATCH /servers/s?dryRun=true', patch)).warnings.filter(leavesFilesBehind)
    expect(await losses({ volume: false })).toHaveLength(1)
    for (const patch of [
      {},
      { env: { LOG_LEVEL: 'debug' } },
      { env: { API_TOKEN: 'Xy7Kq2Lm9Pz4Rt6Vb8Nc1Wd3' } },
      { args: ['--verbose'] },
      { timeoutMs: 120_000 },
      { placement: { replicas: 2 } },
      { placement: { where: { node: 'n2' } } },
      { deny: { tools: ['remove'] } },
      { volume: { bytesMax: 32 * 2 ** 20 } },
      { disabled: true },
    ])
      expect([patch, await losses(patch)]).toEqual([patch, []])
  }))

it('finds no data that the drain of a node with ordinary servers would leave behind', () =>
  simulate({ scripts }, async (cluster) => {
    const entries = [
      {},
      { placement: { replicas: 1 } },
      { placement: { replicas: 3 } },
      { placement: { where: { node: 'n1' } } },
      { sandbox: true },
      { state: 'stateless' },
      { state: 'stateless', placement: { replicas: 1 } },
      { isolation: 'shared', volume: true, placement: { exclusive: true } },
      { placement: { exclusive: true } },
      { isolation: 'shared' },
    ]
    for (const [at, keys] of entries.entries()) await addAndUse(cluster, `s${at}`, keys)
    for (const { id } of cluster.machines) {
      const { losesData } = await cluster.admin(`POST /nodes/${id}/drain?dryRun=true`, {})
      expect(losesData.filter(({ reason }) => !reason.startsWith(unusedVolume))).toEqual([])
    }
  }))

it("finds that a webhook's secret ends only if another principal changes its workflow", () =>
  simulate({ nodes: 1 }, async (cluster) => {
    const w = { webhook: { verify: 'token' }, steps: { a: { value: 1 } } }
    for (const name of ['w', 'unset']) await cluster.admin(`PUT /workflows/${name}`, w)
    await cluster.admin('POST /workflows/w/webhook-secret', {})
    const { key: other } = await cluster.admin('POST /keys', { name: 'ci', roles: ['admin'] })
    async function endsSecret(key: string, workflows: object): Promise<boolean> {
      const { consequences } = await cluster.must(key, 'POST /changes/preview', { workflows })
      return consequences.some(({ name, text }) => text.includes(endedSecretText(name)))
    }
    const changed = { ...w, steps: { a: { value: 2 } } }
    expect(await endsSecret(other, { w: changed })).toBe(true)
    for (const [key, workflows] of [
      [adminKey, { w }],
      [adminKey, { w: changed }],
      [adminKey, { w: { ...w, description: 'Builds' } }],
      [adminKey, { w: { ...w, schedule: '0 6 * * *' } }],
      [adminKey, { w: { ...w, webhook: { verify: 'token', when: 'true' } } }],
      [adminKey, { w: { steps: w.steps } }],
      [other, {}],
      [other, { added: w }],
      [other, { unset: changed }],
      [other, { w: null }],
    ])
      expect([workflows, await endsSecret(key, workflows)]).toEqual([workflows, false])
    await cluster.admin('POST /workflows/w/pause', {})
    expect(await endsSecret(other, { w: changed })).toBe(true)
    expect(await endsSecret(adminKey, { w: changed })).toBe(false)
    await cluster.must(other, 'PUT /workflows/w', changed)
    expect(await endsSecret(adminKey, { w })).toBe(false)
  }))

it('finds no memory that the deletion of an ordinary workflow would lose', () =>
  simulate({ nodes: 1 }, async (cluster) => {
    const a = { value: 1 }
    async function losses(definition: object, isRun: boolean) {
      await cluster.admin('PUT /workflows/w', { concurrency: { max: 1 }, ...definition })
      if (isRun) await cluster.admin('POST /workflows/w/runs?wait=true', {})
      const { consequences } = await cluster.admin('POST /changes/preview', { workflows: { w: null } })
      await cluster.admin(`DELETE /workflows/w?confirm=${consequences.length > 0}`)
      return consequences
    }
    expect(await losses({ steps: { a }, remember: { n: '${{ 1 }}' } }, true)).toHaveLength(1)
    for (const [definition, isRun] of [
      [{ steps: { a } }, false],
      [{ steps: { a } }, true],
      [{ steps: { a: { ...a, forEach: [1, 2] } } }, true],
      [{ steps: { a }, schedule: '0 6 * * *' }, true],
      [{ steps: { a }, webhook: { verify: 'token' } }, true],
      [{ steps: { a: { value: '${{ 1 / 0 }}' } }, remember: { n: '${{ 1 }}' } }, true],
      [{ steps: { a }, remember: { n: '${{ 1 }}' } }, false],
      [{ steps: { b: { steps: { a }, forEach: [1], once: 'item' } } }, false],
      [{ steps: { b: { steps: { a }, forEach: [], once: 'item' } } }, true],
      [{ steps: { b: { steps: { a }, when: 'false', once: '"k"' } } }, true],
    ])
      expect([definition, await losses(definition, isRun)]).toEqual([definition, []])
  }))
