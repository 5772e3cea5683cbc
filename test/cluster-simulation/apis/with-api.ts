/** A simulated cluster with the HTTP API `s`, whose script a test may replace. */
import { adminKey, simulate } from '../world/cluster.ts'
import type { Service, ServiceRequest } from '../world/scripted-service.ts'

/** A new URL with an id is refused unless the id is public. So to get it masked, this declares it and takes that back. */
export async function addApi(cluster, entry, key = adminKey): Promise<void> {
  const [id] = /[\da-f]{24,}$/.exec(entry.url) ?? []
  if (id === undefined || entry.api?.public) return cluster.must(key, 'POST /servers', entry)
  await cluster.must(key, 'POST /servers', { ...entry, api: { ...entry.api, public: [id] }, disabled: true })
  await cluster.must(key, `PATCH /servers/${entry.name}`, { api: { public: null }, disabled: false })
}

export function withApi({ nodes = 1, entry = {}, config = {}, scripts = {}, document = null, disks }, scenario) {
  const api = { requests: [] as ServiceRequest[], serve: (() => ({ body: {} })) as Service, isDown: false }
  const service: Service = (request) => {
    api.requests.push(request)
    return api.serve(request)
  }
  service.isDown = () => api.isDown
  return simulate({ nodes, config, scripts, disks, services: { 'api.test': service } }, async (cluster) => {
    async function upload(given: object) {
      const headers = { 'content-type': 'application/octet-stream' }
      return { digest: (await cluster.admin('POST /api-documents', given, { headers })).digest }
    }
    const settings = { ...entry.api, ...(document && (await upload(document))) }
    if (disks === undefined) await addApi(cluster, { name: 's', url: 'http://api.test/v1', ...entry, api: settings })
    await cluster.serverWhen('s', ({ isServing }) => isServing)
    await cluster.time.sleep(3000)

    const call = async (tool: string, given = {}) =>
      (await cluster.send(adminKey, `POST /tools/s__${tool}/call`, { arguments: given })).body

    async function start(definition: object): Promise<string> {
      await cluster.admin('PUT /workflows/w?confirm=true', definition)
      return (await cluster.admin('POST /workflows/w/runs', {})).id
    }

    /** Resolves with the run once it has ended or needs a person. */
    async function settled(id: string) {
      let run
      const isSettled = async () =>
        !/^(pending|queued|running|waiting)$/.test((run = await cluster.admin(`GET /runs/${id}`)).status)
      await cluster.waitFor(() => JSON.stringify(run), isSettled, 600_000)
      return run
    }

    await scenario({
      cluster,
      api,
      call,
      upload,
      start,
      settled,
      run: async (definition) => settled(await start(definition)),
    })
  })
}
