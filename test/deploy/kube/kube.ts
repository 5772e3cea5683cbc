/**
 * A stand-in for Kubernetes that runs the objects of one rendered chart: the controller of a parallel StatefulSet, its volume
 * claims, and its Service. It enforces no seccomp profile, resource limit or network policy, and validates no schema.
 */
import { execFile } from 'node:child_process'
import { once } from 'node:events'
import fs from 'node:fs'
import { connect, createServer, type AddressInfo, type Server, type Socket } from 'node:net'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { isDeepStrictEqual, promisify } from 'node:util'
import { Agent, request } from 'undici'
import { waitFor } from '../../wait.ts'
import { chart, helm, objectsOf } from '../helm.ts'
import { Api } from './api.ts'
import { gateway, Network } from './network.ts'
import { Pod } from './pod.ts'

export class Kube {
  readonly dir = fs.mkdtempSync(path.join(tmpdir(), 'quorate-kube-'))
  readonly network = new Network(path.join(this.dir, 'hosts'))
  readonly nameServiceFile = path.join(this.dir, 'nsswitch.conf')
  /** The directory of the build that each image holds. */
  readonly images: Record<string, string> = { 'quorate:local': path.resolve('.') }
  readonly pods = new Map<string, Pod>()
  /** The pods that cannot be scheduled for now. */
  readonly pending = new Set<string>()
  objects: ReturnType<typeof objectsOf> = {}
  secrets: Record<string, Record<string, string>> = {}
  api!: Api
  /** Trusts the cluster's certificate. */
  agent!: Agent
  readonly #service: Server = createServer((client) => this.#forward(client))
  readonly #controller = setInterval(() => this.#reconcile(), 100)
  #turn = 0

  static async start(): Promise<Kube> {
    const kube = new Kube()
    fs.writeFileSync(kube.nameServiceFile, 'hosts: files\n')
    const init = (name: string, aliases: string) =>
      promisify(execFile)(process.execPath, [
        'dist/cli/main.js',
        'init',
        path.join(kube.dir, name),
        '--hosts',
        name,
        '--aliases',
        aliases,
      ])
    await Promise.all([init('quorate', 'quorate-peers,localhost'), init('kubernetes', gateway)])
    const read = (file: string): string => kube.read(file)
    kube.secrets = {
      quorate: { 'cluster-secret': read('quorate/n1/secret'), 'admin-key': read('quorate/admin.key') },
      'quorate-tls': { 'tls.crt': read('quorate/n1/cert.pem'), 'tls.key': read('quorate/n1/key.pem') },
    }
    kube.agent = kube.newAgent()
    kube.api = new Api(kube, { cert: read('kubernetes/n1/cert.pem'), key: read('kubernetes/n1/key.pem') })
    await Promise.all([kube.api.listen(), once(kube.#service.listen(0, '127.0.0.1'), 'listening')])
    return kube
  }

  get statefulSet() {
    return this.objects['StatefulSet/quorate']
  }

  /** The address of the Service. */
  get url(): string {
    return `https://localhost:${(this.#service.address() as AddressInfo).port}`
  }

  get headers(): Record<string, string> {
    return { authorization: `Bearer ${this.secrets['quorate']['admin-key']}` }
  }

  newAgent(): Agent {
    return new Agent({ connect: { ca: this.read('quorate/ca.pem'), servername: 'localhost' } })
  }

  /** Like `helm upgrade --install`. Running pods keep their files until `syncVolumes`. */
  async install(values: object, from = chart): Promise<void> {
    this.objects = objectsOf(await helm(['template', 'quorate', from, '--no-hooks'], values))
  }

  syncVolumes(): void {
    for (const pod of this.pods.values()) pod.syncVolumes()
  }

  pod(ordinal: number): Pod {
    return this.pods.get(`quorate-${ordinal}`) as Pod
  }

  /** Waits until exactly the desired pods exist, all current and ready. */
  async settled(): Promise<void> {
    const { replicas, template } = this.statefulSet.spec
    const isDone = (pod: Pod): boolean => pod.isReady && !pod.isTerminating && isDeepStrictEqual(pod.template, template)
    const isSettled = (): boolean => this.pods.size === replicas && [...this.pods.values()].every(isDone)
    await this.until(`${replicas} ready pods`, isSettled)
  }

  /** On failure, shows the end of each pod's log. */
  until<T>(what: string, probe: Parameters<typeof waitFor<T>>[1]): Promise<T> {
    const logs = (): string[] => [...this.pods.keys()].map((name) => `\n== ${name}\n${this.log(name).slice(-3000)}`)
    return waitFor(() => what + logs().join(''), probe, 150_000, 200)
  }

  /** Sends `METHOD /path` to a pod, or else to the Service. */
  async request(line: string, { to, body }: { to?: Pod; body?: object } = {}) {
    const [method, route] = line.split(' ')
    const base = to === undefined ? this.url : `https://${to.ip}:6270`
    const response = await request(base + route, {
      method,
      dispatcher: this.agent,
      reset: true,
      headers: { ...this.headers, host: 'localhost', ...(body && { 'content-type': 'application/json' }) },
      body: body && JSON.stringify(body),
    })
    const text = await response.body.text()
    return { status: response.statusCode, body: text.startsWith('{') ? JSON.parse(text) : text }
  }

  /** The directory of a pod's volume claim, which outlives the pod. */
  claim(pod: string): string {
    const dir = path.join(this.dir, `data-${pod}`)
    fs.mkdirSync(dir, { recursive: true })
    return dir
  }

  filesOf({ configMap, secret, projected }, { serviceAccountName }): Record<string, string> {
    if (configMap) return this.objects[`ConfigMap/${configMap.name}`].data
    if (secret) return this.secrets[secret.secretName]
    const files = (projected?.sources ?? []).map(({ serviceAccountToken, configMap: root, downwardAPI }) => {
      if (serviceAccountToken) return [serviceAccountToken.path, `token-of-${serviceAccountName}`]
      return root ? [root.items[0].path, this.read('kubernetes/ca.pem')] : [downwardAPI.items[0].path, 'default']
    })
    return Object.fromEntries(files)
  }

  logFile(pod: string): string {
    return path.join(this.dir, `${pod}.log`)
  }

  /** The output of every container that a pod of this name has had. */
  log(pod: string): string {
    return fs.existsSync(this.logFile(pod)) ? fs.readFileSync(this.logFile(pod), 'utf8') : ''
  }

  read(file: string): string {
    return fs.readFileSync(path.join(this.dir, file), 'utf8').trim()
  }

  /** Removes a pod as the failure of its machine would: without a hook or a signal. */
  async lose(pod: Pod): Promise<void> {
    pod.isTerminating = true
    pod.kill()
    await pod.ended
  }

  async stop(): Promise<void> {
    clearInterval(this.#controller)
    await Promise.all([...this.pods.values()].map((pod) => this.lose(pod)))
    await this.agent.destroy()
    this.#service.close()
    this.api.close()
    this.network.close()
    if (process.env['KEEP_PODS_DIR'] === undefined) fs.rmSync(this.dir, { recursive: true, force: true })
  }

  /** Creates and deletes pods in parallel, and replaces outdated ones from the highest down. */
  #reconcile(): void {
    if (this.statefulSet === undefined) return
    const { replicas, template, minReadySeconds } = this.statefulSet.spec
    const names = Array.from({ length: replicas }, (_, ordinal) => `quorate-${ordinal}`)
    for (const [name, pod] of this.pods) if (!names.includes(name)) void pod.delete()
    for (const name of names.filter((each) => !this.pods.has(each) && !this.pending.has(each))) {
      const pod = new Pod(this, name, template)
      this.pods.set(name, pod)
      void pod.ended.then(() => this.pods.delete(name))
    }
    for (const pod of names.toReversed().map((name) => this.pods.get(name))) {
      if (pod !== undefined && !isDeepStrictEqual(pod.template, template)) void pod.delete()
      if (!pod?.isReady || pod.isTerminating || performance.now() < pod.readySince + minReadySeconds * 1000) return
    }
  }

  /** Like kube-proxy, it picks a ready pod for each connection, retries nothing, and leaves open connections alone. */
  #forward(client: Socket): void {
    const endpoints = [...this.pods.values()].filter(({ isReady, isTerminating }) => isReady && !isTerminating)
    const pod = endpoints[(this.#turn += 1) % endpoints.length]
    if (pod === undefined) return void client.destroy()
    const backend = connect({ host: pod.ip, port: 6270, noDelay: true })
    client.setNoDelay().pipe(backend).pipe(client)
    client.on('error', () => undefined).on('close', () => backend.destroy())
    backend.on('error', () => client.destroy())
  }
}
