/** A simulated cluster with the APIs `s` and `t`. Each lists items with the id of its zone, which the nodes mask. */
import { addApi, withApi } from '../apis/with-api.ts'

export const zones = { s: '023e105f4ecef8ad9ca31a8372d0c353', t: '999e105f4ecef8ad9ca31a8372d0c353' }
export const reads = { s: { tool: 's__get' }, t: { tool: 't__get' } }
export const both = 'steps.s.output.body + steps.t.output.body'

export const post = (body: string) => ({ tool: 's__post', arguments: { path: '/copy', body: `\${{ ${body} }}` } })
export const poll = (forEach: string, once = '[item.zone, item.id]') => ({ ...post('item.id'), forEach, once })

export function withZones({ headers = {}, ...options }, scenario) {
  const entryOf = (name: string) => ({ url: `http://api.test/zones/${zones[name]}`, headers: headers[name] })
  return withApi({ ...options, entry: entryOf('s') }, async (world) => {
    const { cluster, api } = world
    async function add(name: string, entry: object): Promise<void> {
      await addApi(cluster, { name, ...entry })
      await cluster.serverWhen(name, ({ isServing }) => isServing)
    }
    if (options.disks === undefined) await add('t', entryOf('t'))
    else await cluster.serverWhen('t', ({ isServing }) => isServing)

    /** Sets what each API lists. A number stands for an item with that id. */
    function list(items: object): void {
      api.serve = ({ method, path }) => {
        const zone = path.split('/')[2]
        const own = method === 'GET' ? (items[zone === zones.s ? 's' : 't'] ?? []) : []
        return { body: own.map((item) => ({ zone, ...(typeof item === 'number' ? { id: item } : item) })) }
      }
    }

    async function unmask(values: object = zones): Promise<void> {
      for (const [name, value] of Object.entries(values)) {
        await cluster.admin(`PATCH /servers/${name}`, { api: { public: [value] } })
        await cluster.serverWhen(name, ({ rollout }) => rollout.status === 'complete')
      }
    }

    /** Resolves with the run's error, or else its status. */
    async function outcome(definition: object): Promise<string> {
      const { error, status } = await world.run(definition)
      return error?.message ?? status
    }

    const writes = () => api.requests.filter(({ method }) => method === 'POST').map(({ json }) => json)
    await scenario({ ...world, add, list, unmask, outcome, writes })
  })
}
