/** A run with masked values fails only where it would otherwise confuse two items or write a marker. */
import { expect, it, onTestFinished, vi } from 'vitest'
import { both, poll, post, reads, withZones, zones } from './with-zones.ts'

const confused = /deduplication key equals one from server.*api\.public/
const inputs = { properties: { given: {} } }

const children = {
  one: { inputs, steps: { write: { ...post('inputs.given.id'), once: '[inputs.given.zone, inputs.given.id]' } } },
  all: { inputs, steps: { write: poll('inputs.given') } },
  outer: { inputs, steps: { all: { workflow: 'all', arguments: { given: '${{ inputs.given }}' } } } },
  lister: { steps: reads, outputs: { items: `\${{ ${both} }}` } },
}
const passing = (workflow: string, given: string) => ({ workflow, arguments: { given: `\${{ ${given} }}` } })

const mergedLists = {
  'one loop': { ...reads, write: poll(both) },
  'a list of rebuilt items': { ...reads, write: poll(`(${both}).map(x, {"n": 0, "id": x.id, "zone": x.zone})`) },
  'a value step': { ...reads, all: { value: `\${{ ${both} }}` }, write: poll('steps.all.output') },
  'a block': { ...reads, each: { forEach: both, steps: { write: { ...poll(''), forEach: undefined } } } },
  'a block whose key comes from a step': {
    ...reads,
    each: {
      forEach: both,
      steps: { key: { value: '${{ [item.zone, item.id] }}' }, write: { ...post('item.id'), once: 'steps.key.output' } },
    },
  },
  'a child for each item': { ...reads, write: { ...passing('one', 'item'), forEach: both } },
  'a grandchild': { ...reads, write: passing('outer', both) },
  "a child's outputs": { read: { workflow: 'lister' }, write: poll('steps.read.output.items') },
}

it.each(Object.entries(mergedLists))("tells two servers' items apart in %s", (_, steps) =>
  withZones({}, async ({ cluster, list, unmask, outcome, writes }) => {
    for (const [name, child] of Object.entries(children)) await cluster.admin(`PUT /workflows/${name}`, child)
    list({ s: [1, 2, 2], t: [3] })
    expect(await outcome({ steps })).toBe('succeeded')
    list({ s: [{ id: 1, isEdited: true }, 2], t: [3, 4] })
    expect(await outcome({ steps })).toBe('succeeded')
    for (const colliding of [{ t: [1] }, { s: [1], t: [1] }, { s: [3], t: [{ id: 3, isEdited: true }] }]) {
      list(colliding)
      expect(await outcome({ steps })).toMatch(confused)
    }
    expect(writes().toSorted()).toEqual([1, 2, 3, 4])

    await unmask()
    list({ s: [1, 2], t: [1, 3, 4] })
    expect(await outcome({ steps })).toBe('succeeded')
    expect(writes().slice(4)).toEqual([1])
  }),
)

it("does not take a key's own word for a sign of a rebuilt item's server", () =>
  withZones({}, async ({ list, outcome, writes }) => {
    const rebuilt = `(${both}).map(x, {"n": 0, "id": x.id, "zone": x.zone})`
    const steps = { ...reads, write: poll(rebuilt, '["open", item.zone, item.id]') }
    list({ s: [1], t: [{ id: 2, state: 'open' }] })
    expect(await outcome({ steps })).toBe('succeeded')
    list({ s: [3], t: [{ id: 1, state: 'open' }] })
    expect(await outcome({ steps })).toMatch(confused)
    expect(writes()).toContain(2)
  }))

it("finds an item's server in results that another node holds as blobs", () =>
  withZones({ nodes: 3 }, async ({ cluster, list, outcome }) => {
    for (const [name, child] of Object.entries(children)) await cluster.admin(`PUT /workflows/${name}`, child)
    const large = (id: number) => [{ id, text: 'x'.repeat(5000) }]
    for (const steps of [mergedLists['a grandchild'], mergedLists["a child's outputs"]]) {
      list({ s: large(1), t: large(2) })
      expect(await outcome({ steps })).toBe('succeeded')
      list({ s: large(3), t: large(1) })
      for (const _ of [1, 2, 3]) expect(await outcome({ steps })).toMatch(confused)
    }
  }))

it('takes the items of two servers for the same if both mask the same values', () =>
  withZones({}, async ({ add, list, outcome, writes }) => {
    await add('mirror', { url: `http://api.test/zones/${zones.s}` })
    list({ s: [1, 2] })
    const write = poll(both)
    for (const t of [{ tool: 'mirror__get' }, reads.s])
      expect(await outcome({ steps: { s: { tool: 'mirror__get' }, t, write } })).toBe('succeeded')
    expect(await outcome({ steps: { s: reads.s, write: poll('steps.s.output.body') } })).toBe('succeeded')
    expect(writes()).toEqual([1, 2])
  }))

it.each([
  ['items that the other server has too', poll('steps.s.output.body.filter(x, x in steps.t.output.body)')],
  ["the other server's placeholder", poll('steps.s.output.body', '[steps.t.output.body[0].zone, item.group]')],
  [
    "the other server's answer about each item",
    {
      forEach: 'steps.s.output.body',
      steps: {
        detail: { ...reads.t, arguments: { query: { id: '${{ item.id }}' } } },
        save: { ...post('item.id'), once: '[steps.detail.output.body[0].zone, item.group]' },
      },
    },
  ],
])('writes once under a key from %s, also after it is unmasked', (_, write) =>
  withZones({}, async ({ list, unmask, outcome, writes }) => {
    const items = [1, 2].map((id) => ({ id, group: 'g' }))
    list({ s: items, t: items.slice(0, 1) })
    const steps = { ...reads, write }
    for (const _run of [1, 2]) expect(await outcome({ steps })).toBe('succeeded')
    await unmask()
    expect(await outcome({ steps })).toBe('succeeded')
    expect(writes()).toHaveLength(1)
  }),
)

it.each([
  ['a finally step', { ...poll('steps.read.output.body'), ...post('item.zone') }],
  ['its child', passing('cleaner', 'steps.read.output.body')],
])("lets %s write the placeholder, and does not skip it for another server's key", (_, write) =>
  withZones({}, async ({ cluster, list, outcome, writes }) => {
    await cluster.admin('PUT /workflows/cleaner', {
      inputs,
      steps: { w: { ...poll('inputs.given'), ...post('item.zone') } },
    })
    list({ s: [1], t: [1] })
    const from = (read: object) => outcome({ steps: { read }, finally: { write } })
    expect(await from(reads.s)).toBe('succeeded')
    expect(await from(reads.t)).toMatch(confused)
    expect(writes()).toEqual(['[redacted]'])
  }),
)

it('skips an item that a run has read masked, and a later run has written unmasked', () =>
  withZones({}, async ({ cluster, list, unmask, start, settled, outcome, writes }) => {
    list({ s: [1] })
    const write = poll('steps.s.output.body')
    const id = await start({ steps: { s: reads.s, go: { signal: {} }, write: { ...write, dependsOn: 'go' } } })
    await cluster.time.sleep(1000)
    await unmask()
    expect(await outcome({ steps: { s: reads.s, write } })).toBe('succeeded')
    await cluster.admin(`POST /runs/${id}/signal`, { step: 'go' })
    expect((await settled(id)).status).toBe('succeeded')
    expect(writes()).toEqual([1])
  }))

it('records the server of a key that a retry claims again', () =>
  withZones({}, async ({ cluster, list, run, settled, outcome, writes }) => {
    list({ s: [1], t: [1] })
    const steps = { s: reads.s, write: poll('steps.s.output.body') }
    // It fails in the turn that claims the key.
    const stop = { value: '${{ 1 / (size(steps.s.output.body) - 1) }}', dependsOn: 'wait' }
    const { id } = await run({ steps: { ...steps, wait: { value: 1, dependsOn: 's' }, stop } })
    expect(writes()).toEqual([])
    await cluster.admin('PUT /workflows/w', { steps })
    await cluster.admin(`POST /runs/${id}/retry`, { version: 'latest' })
    expect((await settled(id)).status).toBe('succeeded')
    expect(await outcome({ steps: { ...steps, s: reads.t } })).toMatch(confused)
  }))

it('writes a placeholder that no masked result can have supplied', () =>
  withZones({}, async ({ list, outcome, writes }) => {
    list({ s: [1] })
    const write = { ...post('"[redacted]"'), forEach: 'steps.s.output.body' }
    expect(await outcome({ steps: { s: reads.s, write } })).toBe('succeeded')
    expect(writes()).toEqual(['[redacted]'])
  }))

it('refuses a read only for a remembered placeholder, whatever its tool is called', () =>
  withZones({ config: { mcp: { naming: 'never' } } }, async ({ cluster, list, outcome }) => {
    await cluster.admin('DELETE /servers/t')
    await cluster.time.sleep(3000)
    list({ s: [1] })
    const zone = '${{ steps.s.output.body[0].zone }}'
    const asking = (after: string) => {
      const steps = { s: { tool: 'get' }, again: { tool: 'get', arguments: { query: { after } } } }
      return outcome({ steps, remember: { zone }, concurrency: { max: 1 } })
    }
    for (const _ of [1, 2]) expect(await asking(zone)).toBe('succeeded')
    expect(await asking('${{ memory.zone }}')).toMatch(/not sent.*api\.public/)
  }))

it.each([
  ['a number', 123_456_789, '[item.account, item.id]'],
  ['another case', 'Account-4f7c9a1e', '[item.account.lowerAscii(), item.id]'],
  ['an encoded form', 'Account-4f7c9a1e', '[urlEncode(item.account), item.id]'],
])('finds a key again whose unmasked value is %s', (_, account, once) =>
  withZones({ headers: { s: { 'X-Account': String(account) } } }, async ({ list, unmask, outcome, writes }) => {
    list({ s: [{ id: 1, account }] })
    const steps = { s: reads.s, write: poll('steps.s.output.body', once) }
    expect(await outcome({ steps })).toBe('succeeded')
    await unmask({ s: String(account) })
    expect(await outcome({ steps })).toBe('succeeded')
    expect(writes()).toEqual([1])
  }),
)

const tenants = { s: { 'X-Scope-OrgID': 'production' }, t: { 'X-Scope-OrgID': 'development' } }
const byTenant = '[item.tenant, item.id]'

it("does not match a key of 0.8.0 through the tenant of a server that the step's items are not from", () =>
  withZones({ headers: tenants }, async ({ list, outcome, writes }) => {
    const steps = { s: reads.s, write: poll('steps.s.output.body', byTenant) }
    // The first is what 0.8.0 saw of the second.
    for (const tenant of ['[redacted]', 'production', 'development']) {
      list({ s: [{ id: 1, tenant, zone: '' }] })
      expect(await outcome({ steps })).toBe('succeeded')
    }
    expect(writes()).toEqual([1, 1])
  }))

it('fails if the items of two tenants match one key of 0.8.0, until that key is forgotten', () =>
  withZones({ headers: tenants }, async ({ cluster, list, outcome, writes }) => {
    const steps = { ...reads, write: poll(both, byTenant) }
    const of = (tenant: string) => [{ id: 1, tenant, zone: '' }]
    for (const tenant of ['[redacted]', 'production', 'production']) {
      list({ s: of(tenant) })
      expect(await outcome({ steps })).toBe('succeeded')
    }
    list({ t: of('development') })
    expect(await outcome({ steps })).toMatch(/only one of the two was handled.*--forget/)
    expect(writes()).toEqual([1])
    await cluster.admin('POST /workflows/w/memory/forget', { key: '["[redacted]", 1]' })
    expect(await outcome({ steps })).toBe('succeeded')
    expect(writes()).toEqual([1, 1])
  }))

it('searches the items of an inner loop for unmasked values without printing their whole list each time', () =>
  withZones({ headers: tenants }, async ({ list, outcome }) => {
    const printed = vi.spyOn(JSON, 'stringify')
    onTestFinished(() => printed.mockRestore())
    const each = {
      forEach: 'steps.s.output.body',
      as: 'table',
      steps: { w: poll('table.rows', '[table.id, item.id]') },
    }
    async function charactersFor(length: number): Promise<number> {
      list({ s: [{ id: length, rows: Array.from({ length }, (_, id) => ({ id, text: 'x'.repeat(200) })) }] })
      printed.mockClear()
      expect(await outcome({ steps: { s: reads.s, each } })).toBe('succeeded')
      return printed.mock.results.reduce((sum, { value }) => sum + (value?.length ?? 0), 0)
    }
    const few = await charactersFor(25)
    expect(await charactersFor(100)).toBeLessThan(few * 6)
  }))
