import { execFile, spawn } from 'node:child_process'
import { once } from 'node:events'
import { copyFileSync, cpSync, existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { get } from 'node:https'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { text } from 'node:stream/consumers'
import { promisify } from 'node:util'
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest'
import { parse, parseAllDocuments } from 'yaml'
import { freePorts } from '../../../scripts/lib/free-ports.ts'
import { checkStart } from '../../../src/config/check.ts'
import { loadConfig } from '../../../src/config/load.ts'
import { runAgainst } from '../../cli/fake-node.ts'
import { waitFor } from '../../wait.ts'

// Runs what the examples embed, as a single node on loopback with its paths moved into a temporary directory.
const dir = mkdtempSync(path.join(tmpdir(), 'quorate-deploy-'))
const cli = path.resolve('dist/cli/main.js')
const example = (file) => readFileSync(path.join('examples/deploy', file), 'utf8')
const generated = (file) => readFileSync(path.join(dir, file), 'utf8').trim()
const moved = (value) => value.replaceAll(/\/(?:etc|run|var\/lib)\/quorate(?:\/tls|\/config)?/g, dir)
const imageDirectory = /.*^WORKDIR (\S+)/ms.exec(example('docker/Dockerfile'))?.[1]
const runNode = (...args) => promisify(execFile)(process.execPath, args)

beforeAll(() => runNode(cli, 'init', dir, '--hosts', 'n1,n2,n3', '--aliases', 'localhost,127.0.0.1'), 60_000)
afterAll(() => rmSync(dir, { recursive: true, force: true }))

async function start(args, env, cwd) {
  const ports = await freePorts(3)
  const addresses = ['http', 'peer', 'raft'].flatMap((name, index) =>
    ['listen', 'advertise'].map((kind) => `--${kind}-${name}=127.0.0.1:${ports[index]}`),
  )
  const alone = [`--join=127.0.0.1:${ports[1]}`, '--bootstrap-expect=1']
  const child = spawn(process.execPath, [cli, ...args.map(moved), ...addresses, ...alone], {
    cwd,
    env,
  })
  const exited = once(child, 'exit')
  onTestFinished(async () => {
    child.kill('SIGKILL')
    await exited
  })
  let log = ''
  child.stderr.on('data', (chunk) => (log += chunk))
  const ask = async (route, headers = {}) => {
    const options = { headers, ca: generated('ca.pem'), servername: 'localhost', agent: false }
    const [response] = await once(get(`https://127.0.0.1:${ports[0]}${route}`, options), 'response')
    return { status: response.statusCode, body: await text(response) }
  }
  await waitFor(
    () => `readiness: ${log}`,
    async () => (await ask('/readyz').catch(() => null))?.status === 200,
  )
  return { child, exited, ask, port: ports[0], log: () => log }
}

it("starts, reloads and stops with the systemd unit's command, and passes the Compose health check", async () => {
  const unit = example('systemd/quorate.service')
  const env = Object.fromEntries(
    Array.from(unit.matchAll(/^Environment=(QUORATE\w+)=(.*)$/gm), (match) => match.slice(1)),
  )
  expect(unit).toContain('\nWorkingDirectory=/etc/quorate\n')
  const node = await start(/^ExecStart=\S+ quorate (.*)$/m.exec(unit)?.[1].split(' '), env, path.join(dir, 'n1'))
  const { healthcheck } = parse(example('docker/compose.yaml'), { merge: true }).services.n1
  const check = () => runNode('-e', moved(healthcheck.test.at(-1).replace('6270', node.port)))
  node.child.kill('SIGHUP')
  await waitFor('the reload', () => node.log().includes('config-reloaded'))
  await check()
  const published = { host: '127.0.0.1:6280', 'x-api-key': generated('admin.key') }
  expect(await node.ask('/v1/status', published)).toMatchObject({ status: 200 })
  node.child.kill('SIGTERM')
  expect(await node.exited).toEqual([0, null])
  await expect(check()).rejects.toThrow('ECONNREFUSED')
})

it('reloads for a SIGHUP that arrives while the program is loading', async () => {
  const preload = path.join(dir, 'early-hangup.cjs')
  writeFileSync(
    preload,
    `const fs = require('node:fs')
    const { existsSync } = fs
    fs.existsSync = (file) => {
      if (String(file).endsWith('program.script')) process.kill(process.pid, 'SIGHUP')
      return existsSync(file)
    }`,
  )
  const env = { QUORATE_NODE_ON_SIGHUP: 'reload', NODE_OPTIONS: `--require ${preload}` }
  const node = await start(['start', '--data-dir', 'early'], env, path.join(dir, 'n1'))
  await expect.poll(node.log).toContain('config-reloaded')
})

it('advises installing a launcher that the machine lacks', async () => {
  const env = { PATH: dir, QUORATE_REGISTRY_ALLOW_COMMANDS: 'true' }
  const { port } = await start(['start', '--data-dir', 'bare'], env, path.join(dir, 'n1'))
  const { stderr } = await runAgainst(`https://127.0.0.1:${port}`, ['server', 'add', 'time', '--', 'uvx', 'time'], {
    env: { QUORATE_CA_FILE: path.join(dir, 'ca.pem'), QUORATE_API_KEY: generated('admin.key') },
  })
  expect(stderr).toContain('install uvx on the nodes, or in their image')
  expect(stderr).not.toContain('use --no-package')
})

it("refuses to start the systemd unit without the data of the node's earlier runs", async () => {
  const cwd = path.join(dir, 'n3')
  const script = /^ExecStartPre=\/bin\/sh -c '(.*)'$/m.exec(example('systemd/quorate.service'))?.[1]
  const check = () => promisify(execFile)('sh', ['-c', script.replace('/var/lib/quorate', 'state')], { cwd })
  await check()
  const node = await start(['start', '--config', 'cluster.yaml'], {}, cwd)
  node.child.kill('SIGTERM')
  await node.exited
  await expect(check()).rejects.toMatchObject({ stderr: expect.stringContaining('move the contents') })
  cpSync(path.join(cwd, 'data'), path.join(cwd, 'state'), { recursive: true })
  await check()
})

it("keeps the data in the volume with the Compose file's command", async () => {
  const { services, volumes } = parse(example('docker/compose.yaml'), { merge: true })
  expect(services.n2.volumes).toContain('n2:/var/lib/quorate')
  expect(volumes).toHaveProperty('n2')
  const mounted = (arg) =>
    arg.replace('/etc/quorate/node', path.join(dir, 'n2')).replace('/var/lib/quorate', path.join(dir, 'volume'))
  mkdirSync(path.join(dir, 'volume'))
  await start(services.n2.command.map(mounted), {}, mounted(services.n2.working_dir ?? imageDirectory))
  expect([existsSync(path.join(dir, 'volume/data')), existsSync(path.join(dir, 'n2/data'))]).toEqual([true, false])
})

it('serves the Kubernetes probes without a key, and the metrics of the Prometheus rules with one', async () => {
  const objects = parseAllDocuments(example('kubernetes/quorate.yaml')).map((each) => each.toJS())
  const pod = objects.find(({ kind }) => kind === 'StatefulSet').spec.template.spec
  const [container] = pod.containers
  const sources = {
    'metadata.name': 'quorate-0',
    'metadata.namespace': 'default',
    'cluster-secret': generated('n1/secret'),
    'admin-key': generated('admin.key'),
  }
  const env = Object.fromEntries(
    container.env.map(({ name, value, valueFrom }) => [
      name,
      value ?? sources[valueFrom.fieldRef?.fieldPath ?? valueFrom.secretKeyRef.key],
    ]),
  )
  const file = path.join(dir, 'cluster.yaml')
  writeFileSync(file, moved(objects.find(({ kind }) => kind === 'ConfigMap').data['cluster.yaml']))
  copyFileSync(path.join(dir, 'n1/cert.pem'), path.join(dir, 'tls.crt'))
  copyFileSync(path.join(dir, 'n1/key.pem'), path.join(dir, 'tls.key'))
  const { config } = loadConfig({ file, env, flags: [] })
  checkStart(config, { insecure: false })
  expect(config.cluster.join).toContain(config.advertise.peer)
  expect(pod.terminationGracePeriodSeconds * 1000).toBeGreaterThan(config.node.drainTimeoutMs + 10_000)

  // Without the Kubernetes API, only a node outside the StatefulSet bootstraps. test/deploy runs the pods as they are.
  const { QUORATE_CLUSTER_STATEFUL_SET: _, ...alone } = env
  const { ask } = await start(container.args, alone, moved(imageDirectory))
  // The kubelet and Prometheus name a pod by its IP address.
  const host = '10.1.2.3:6270'
  for (const probe of ['startupProbe', 'livenessProbe', 'readinessProbe'])
    expect(await ask(container[probe].httpGet.path, { host })).toMatchObject({ status: 200 })
  for (const service of ['quorate', 'quorate-peers'])
    for (const suffix of ['', '.default', '.default.svc', '.default.svc.cluster.local'])
      expect(await ask('/v1/status', { host: `${service}${suffix}:6270` }), service + suffix).toMatchObject({
        status: 401,
      })
  const { body } = await ask('/metrics', { host, authorization: `Bearer ${generated('admin.key')}` })
  const used = example('prometheus/rules.yml').match(/quorate_\w+/g)
  expect(used?.filter((name) => !body.includes(`# TYPE ${name} `))).toEqual([])
})
