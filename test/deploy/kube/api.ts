/** The little of the Kubernetes API that the pods and `helm` ask for. A pod's token has the rights of the rendered RBAC objects. */
import { once } from 'node:events'
import type { IncomingMessage } from 'node:http'
import { createServer, type Server } from 'node:https'
import type { AddressInfo } from 'node:net'
import type { Kube } from './kube.ts'
import { gateway } from './network.ts'

export class Api {
  isDown = false
  readonly #kube: Kube
  readonly #server: Server

  constructor(kube: Kube, certificate: { cert: string; key: string }) {
    this.#kube = kube
    this.#server = createServer(certificate, (request, response) => {
      const [status, body] = this.isDown ? [503, {}] : this.#answer(request)
      response.writeHead(status, { 'content-type': 'application/json' }).end(JSON.stringify(body))
    })
  }

  async listen(): Promise<void> {
    await once(this.#server.listen(0, gateway), 'listening')
  }

  get variables() {
    const { port } = this.#server.address() as AddressInfo
    return { KUBERNETES_SERVICE_HOST: gateway, KUBERNETES_SERVICE_PORT: String(port) }
  }

  close(): void {
    this.#server.close().closeAllConnections()
  }

  #answer({ url = '', headers }: IncomingMessage): [number, object] {
    const { statefulSet, pods } = this.#kube
    const route = url.split('?')[0]
    const own = `/apis/apps/v1/namespaces/default/statefulsets/${statefulSet?.metadata.name}`
    if (route === own) return [200, statefulSet]
    if (route !== `${own}/scale`) return route in discovery ? [200, discovery[route]] : [404, {}]
    if (!this.#mayReadScale(headers.authorization?.replace('Bearer token-of-', ''))) return [403, {}]
    const { replicas } = statefulSet.spec
    return [200, { kind: 'Scale', spec: replicas === 0 ? {} : { replicas }, status: { replicas: pods.size } }]
  }

  #mayReadScale(account: string | undefined): boolean {
    const { objects, statefulSet } = this.#kube
    return Object.values(objects)
      .filter(({ kind, subjects }) => kind === 'RoleBinding' && subjects.some(({ name }) => name === account))
      .flatMap(({ roleRef }) => objects[`Role/${roleRef.name}`].rules)
      .some(
        ({ apiGroups, resources, resourceNames, verbs }) =>
          apiGroups.includes('apps') &&
          resources.includes('statefulsets/scale') &&
          resourceNames.includes(statefulSet.metadata.name) &&
          verbs.includes('get'),
      )
  }
}

const apps = { groupVersion: 'apps/v1', version: 'v1' }
const discovery = {
  '/version': { major: '1', minor: '33', gitVersion: 'v1.33.0' },
  '/api': { kind: 'APIVersions', versions: [] },
  '/apis': { kind: 'APIGroupList', groups: [{ name: 'apps', versions: [apps], preferredVersion: apps }] },
  '/apis/apps/v1': {
    kind: 'APIResourceList',
    groupVersion: 'apps/v1',
    resources: [{ name: 'statefulsets', kind: 'StatefulSet', namespaced: true, verbs: ['get'] }],
  },
}
