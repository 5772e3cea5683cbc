/**
 * What a kubelet does for one pod: volumes, environment, probes, restarts, and a termination with its hook and grace period.
 * The container is a real node under bubblewrap, with the pod's user, mounts and network and a read-only root.
 */
import { spawn, type ChildProcess } from 'node:child_process'
import { once } from 'node:events'
import fs from 'node:fs'
import { get } from 'node:https'
import path from 'node:path'
import { pause } from '../../../src/std/pause.ts'
import type { Kube } from './kube.ts'
import type { PodNetwork } from './network.ts'

export class Pod {
  readonly name: string
  readonly template
  isReady = false
  readySince = Infinity
  isTerminating = false
  restarts = 0
  /** Resolves with the container's exit code once the pod is gone. */
  readonly ended: Promise<number | null>
  readonly #kube: Kube
  readonly #dir: string
  readonly #deleted = new AbortController()
  #network!: PodNetwork
  #container: ChildProcess | null = null

  constructor(kube: Kube, name: string, template) {
    this.#kube = kube
    this.name = name
    this.template = template
    this.#dir = fs.mkdtempSync(path.join(kube.dir, `${name}-`))
    this.ended = this.#run()
  }

  get ip(): string {
    return this.#network.ip
  }

  get #spec() {
    return this.template.spec.containers[0]
  }

  /** Swaps in the current contents of ConfigMaps and Secrets. A kubelet does that late, and never for a terminating pod. */
  syncVolumes(): void {
    if (this.isTerminating) return
    for (const volume of this.template.spec.volumes) {
      const dir = path.join(this.#dir, volume.name)
      fs.mkdirSync(dir, { recursive: true })
      const files = Object.entries<string>(this.#kube.filesOf(volume, this.template.spec))
      if (files.length === 0) continue
      const version = fs.mkdtempSync(path.join(dir, '..version'))
      for (const [file, text] of files) fs.writeFileSync(path.join(version, file), text)
      fs.symlinkSync(path.basename(version), path.join(dir, '..new'))
      fs.renameSync(path.join(dir, '..new'), path.join(dir, '..data'))
      for (const [file] of files)
        if (!fs.existsSync(path.join(dir, file))) fs.symlinkSync(`..data/${file}`, path.join(dir, file))
    }
  }

  async delete(): Promise<number | null> {
    if (this.isTerminating) return this.ended
    this.isTerminating = true
    this.#deleted.abort()
    const grace = setTimeout(() => this.kill(), this.template.spec.terminationGracePeriodSeconds * 1000)
    if (this.#container !== null) await once(this.#exec(this.#spec.lifecycle.preStop.exec.command), 'exit')
    this.signal('SIGTERM')
    return this.ended.finally(() => clearTimeout(grace))
  }

  /** Ends the container and all of its processes at once. */
  kill(): void {
    this.#container?.kill('SIGKILL')
  }

  /** Signals the node, which is the child of the container's init process. */
  signal(signal: NodeJS.Signals): void {
    const node = firstChild(firstChild(this.#container?.pid))
    if (node === undefined) this.kill()
    else process.kill(node, signal)
  }

  async #run(): Promise<number | null> {
    this.syncVolumes()
    this.#network = await this.#kube.network.attach(`${this.name}.${this.#kube.statefulSet.spec.serviceName}`)
    let code: number | null = null
    for (let starts = 0; !this.isTerminating; starts += 1) {
      this.restarts = starts
      this.#container = this.#exec([process.execPath, '/opt/quorate/dist/cli/main.js', ...this.#spec.args])
      const exited = new AbortController()
      void this.#probe(exited.signal)
      ;[code] = await once(this.#container, 'exit')
      exited.abort()
      this.#container = null
      this.isReady = false
      await pause(1000, { signal: this.#deleted.signal })
    }
    this.#network.close()
    return code
  }

  async #probe(exited: AbortSignal): Promise<void> {
    const watch = async (probe, report: (isUp: boolean) => boolean | void): Promise<void> => {
      const { periodSeconds = 10, timeoutSeconds = 1, failureThreshold = 3, httpGet } = probe
      const { containerPort } = this.#spec.ports.find(({ name }) => name === httpGet.port)
      for (let failures = 0; !exited.aborted; await pause(periodSeconds * 1000, { signal: exited })) {
        const isUp = await answers(`https://${this.ip}:${containerPort}${httpGet.path}`, timeoutSeconds)
        failures = isUp ? 0 : failures + 1
        if (!exited.aborted && (isUp || failures >= failureThreshold) && report(isUp) === true) return
      }
    }
    const killUnless = (isUp: boolean): void => {
      if (!isUp && !this.isTerminating) this.kill()
    }
    await watch(this.#spec.startupProbe, (isUp) => (killUnless(isUp), true))
    void watch(this.#spec.livenessProbe, killUnless)
    await watch(this.#spec.readinessProbe, (isUp) => {
      if (isUp && !this.isReady) this.readySince = performance.now()
      this.isReady = isUp
    })
  }

  #exec(command: readonly string[]): ChildProcess {
    const kube = this.#kube
    const { securityContext, volumes } = this.template.spec
    const image = kube.images[this.#spec.image]
    const sourceOf = (name: string): string => {
      const volume = volumes.find((each) => each.name === name)
      return volume === undefined ? kube.claim(this.name) : (volume.hostPath?.path ?? path.join(this.#dir, name))
    }
    const system = ['/usr', '/bin', '/sbin', '/lib', '/lib64', '/etc/alternatives', process.execPath]
    // Like a container runtime, bubblewrap hides parts of the /proc that it mounts.
    const isUnmasked = this.#spec.securityContext.procMount === 'Unmasked'
    const init = isUnmasked ? ['unshare', '--pid', '--kill-child', '--mount-proc'] : []
    const args = [
      ['--die-with-parent', '--unshare-user', '--cap-drop', 'ALL', '--dev', '/dev'],
      isUnmasked ? ['--bind', '/proc', '/proc'] : ['--unshare-pid', '--proc', '/proc'],
      ['--uid', securityContext.runAsUser, '--gid', securityContext.runAsGroup],
      system.map((each) => ['--ro-bind-try', each, each]),
      ['dist', 'node_modules', 'package.json'].map((each) => ['--ro-bind', `${image}/${each}`, `/opt/quorate/${each}`]),
      ['--ro-bind', kube.network.hostsFile, '/etc/hosts', '--ro-bind', kube.nameServiceFile, '/etc/nsswitch.conf'],
      this.#spec.volumeMounts.map(({ name, mountPath, readOnly }) => [
        readOnly ? '--ro-bind' : '--bind',
        sourceOf(name),
        mountPath,
      ]),
      ['--remount-ro', '/', '--chdir', '/var/lib/quorate'],
    ]
    const valueOf = ({ fieldRef, secretKeyRef }): string =>
      fieldRef ? this.#field(fieldRef.fieldPath) : kube.secrets[secretKeyRef.name][secretKeyRef.key]
    const env = Object.fromEntries(
      this.#spec.env.map(({ name, value, valueFrom }) => [name, value ?? valueOf(valueFrom)]),
    )
    const PATH = `${path.dirname(process.execPath)}:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin`
    const [program, ...rest] = [...this.#network.enter, ...init, 'bwrap', ...args.flat(2).map(String), ...command]
    const log = fs.openSync(kube.logFile(this.name), 'a')
    const child = spawn(program, rest, { env: { PATH, ...kube.api.variables, ...env }, stdio: ['ignore', log, log] })
    fs.closeSync(log)
    return child
  }

  #field(fieldPath: string): string {
    return { 'metadata.name': this.name, 'metadata.namespace': 'default' }[fieldPath]
  }
}

function firstChild(pid: number | undefined): number | undefined {
  try {
    return Number.parseInt(fs.readFileSync(`/proc/${pid}/task/${pid}/children`, 'utf8')) || undefined
  } catch {
    return undefined
  }
}

/** A kubelet does not verify the certificate. */
function answers(url: string, timeoutSeconds: number): Promise<boolean> {
  const options = { agent: false, rejectUnauthorized: false, signal: AbortSignal.timeout(timeoutSeconds * 1000) }
  return new Promise((resolve) => {
    get(url, options, (response) => resolve(response.resume().statusCode === 200)).on('error', () => resolve(false))
  })
}
