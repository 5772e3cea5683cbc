/**
 * Writes test/fixtures/releases/COMMIT/ with the build of the last release: a data directory, a backup, what the API
 * reported about them, the CLI's saved logins and a recorded workflow test. `npm run freeze` runs it, so add the
 * release's new kinds of state first. It overwrites nothing.
 */
import { execFileSync } from 'node:child_process'
import { mkdirSync, writeFileSync } from 'node:fs'
import { mkdir, readFile, rm, writeFile } from 'node:fs/promises'
import path from 'node:path'
import { gzipSync } from 'node:zlib'
import { connectFile, signInFile } from '../test/fixtures/releases/sign-in-file.ts'
import { frozenApi, frozenCliEnv, frozenConfig, startWebhook } from '../test/fixtures/releases/frozen-node.ts'
import { writeLevel3 } from '../test/fixtures/releases/level-3.ts'
import { writeLevel4 } from '../test/fixtures/releases/level-4.ts'
import { writeLevel5, writePeople } from '../test/fixtures/releases/level-5.ts'
import { writeLevel6 } from '../test/fixtures/releases/level-6.ts'
import { batch, writeLevel7 } from '../test/fixtures/releases/level-7.ts'
import { startShop, writeLevel8 } from '../test/fixtures/releases/level-8.ts'
import { startBank, writeLevel9, writeLevel9Commands } from '../test/fixtures/releases/level-9.ts'
import { writeCreatedCluster } from '../test/fixtures/releases/level-10.ts'
import { writeInstallation } from '../test/fixtures/releases/level-11.ts'
import { readLevel12, writeLevel12, writeRestoredDirectory } from '../test/fixtures/releases/level-12.ts'
import { writeAnonymousDirectory, writeHeldDirectory, writeLevel13 } from '../test/fixtures/releases/level-13.ts'
import { packDirectory } from '../test/fixtures/releases/read.ts'
import { waitFor } from '../test/wait.ts'
import { inlineServer } from './lib/inline-server.ts'
import { startLocalCluster } from './lib/local-cluster.ts'
import { LocalRegistry } from './lib/local-registry.ts'
import { repositoryRoot } from './lib/node-process.ts'
import { lastRelease, releasedBuild } from './lib/released-build.ts'
import { Checkout } from './lib/released/checkout.ts'

/** Its one tool returns a different text each time. */
const notesServer = inlineServer({
  make: `({ times }) => (process.env.NOTE + ' ' + Math.random() + ' ').repeat(times)`,
})

const workflow = {
  name: 'report',
  steps: {
    make: { tool: 'notes__make', arguments: { times: 5000 } },
    review: { approval: { message: 'Publish?' }, dependsOn: ['make'] },
  },
  outputs: { start: '${{ steps.make.output.substring(0, 12) }}' },
}

const { cli, dir } = await releasedBuild()
const release = new Checkout(dir)
const target = path.join(repositoryRoot, 'test/fixtures/releases', lastRelease.commit)
await mkdir(target)
const webhook = await startWebhook(503)
const shop = await startShop()
const bank = await startBank()
const registry = await LocalRegistry.start({})
const env = { npm_config_registry: registry.url }
const cluster = await startLocalCluster({
  nodes: 1,
  cli,
  env,
  config: frozenConfig(webhook.url, lastRelease.featureLevel),
})
try {
  const node = cluster.node('n1')
  const api = frozenApi(node)
  const quorateWith = (variables: object, args: string[]): Buffer =>
    execFileSync(process.execPath, [cli, ...args], {
      cwd: target,
      env: { ...frozenCliEnv, QUORATE_URL: node.url, ...variables },
    })
  const quorate = (...args: string[]): Buffer => quorateWith({}, args)
  const upload = (name: string, files: object, key = frozenCliEnv.QUORATE_API_KEY, ...flags: string[]): void => {
    const folder = path.join(cluster.dir, name)
    mkdirSync(folder)
    for (const [file, text] of Object.entries(files)) writeFileSync(path.join(folder, file), text)
    quorateWith({ QUORATE_API_KEY: key }, [
      'server',
      'add',
      name,
      '--upload',
      folder,
      ...flags,
      '--',
      'node',
      'main.cjs',
    ])
  }
  const runUntil = (id: string, status: string) =>
    waitFor(status, async () => (await api(`GET /runs/${id}`)).status === status)
  const answers = async (routes: string[]): Promise<Record<string, unknown>> =>
    Object.fromEntries(await Promise.all(routes.map(async (route) => [route, await api(`GET ${route}`)])))
  const startedAt = Date.now()

  await api('POST /servers', {
    name: 'notes',
    ...notesServer,
    env: { NOTE: 'sealed-value' },
  })
  await api('POST /servers', { name: 'broken', command: 'node', args: ['-e', 'process.exit(1)'] })
  const { key } = await api('POST /keys', { name: 'reader', roles: ['viewer'] })
  await waitFor('the tool', async () => (await api('GET /tools')).tools.length > 0)
  await api('PUT /workflows/report', workflow)
  const [finishedRun, waitingRun] = [
    await api('POST /workflows/report/runs', {}),
    await api('POST /workflows/report/runs', {}),
  ].map(({ id }) => id)
  await runUntil(waitingRun, 'waiting')
  const level3 = await writeLevel3(node)
  const level4 = await writeLevel4(node, registry, upload)
  const level5 = await writeLevel5(node, upload)
  const level6 = await writeLevel6(node, (content) => {
    const file = path.join(cluster.dir, 'team.json')
    writeFileSync(file, JSON.stringify(content))
    quorate('apply', file)
  })
  const level7 = await writeLevel7(node)
  await writeFile(path.join(target, 'batch.json'), JSON.stringify(batch))
  await writeFile(
    path.join(target, 'batch.test.yaml'),
    quorate('workflow', 'test', '--record', level7.succeededRun, 'batch.json'),
  )
  const level8 = await writeLevel8(node, shop)
  const level9 = await writeLevel9(node, bank)
  // The registry runs in this process, so the command must not wait for the install.
  const level12 = await writeLevel12(node, registry, (name, files) =>
    upload(name, files, undefined, '--install', '--no-wait'),
  )
  const level13 = await writeLevel13(node, (name, files, ...flags) => upload(name, files, undefined, ...flags))
  // The snapshot holds the state up to here, and the log holds the rest.
  for (let n = 0; n < 100; n += 1) await api(`PUT /kv/key/${n}`, { n, text: 'größe 😀' })
  await waitFor('a snapshot', async () => (await readFile(node.logFile, 'utf8')).includes('snapshot-saved'))
  level5.people.push(await writePeople(node, '-2'))
  const memories = await writeLevel9Commands(node, level9)
  await runUntil(finishedRun, 'waiting')
  await api(`POST /runs/${finishedRun}/approve`, { step: 'review' })
  await runUntil(finishedRun, 'succeeded')
  const request = { arguments: { times: 5000 }, idempotencyKey: 'frozen' }
  const keyedCall = { request, answer: await api('POST /tools/notes__make/call', request) }
  const secret = await readFile(path.join(cluster.dir, 'secret'), 'utf8')
  quorate('snapshot', 'save', path.join(target, 'backup.snap'))
  quorate('secret', 'rotate', path.join(cluster.dir, 'rotated-secret'))
  await api('POST /tokens', {})
  const notification = await waitFor('an alert', () => webhook.bodies[0] ?? false, 60_000)

  const historyRoute = `/history?metric=throughput&from=${startedAt}&to=${Date.now()}&stepMs=2000`
  await new Promise((resolve) => setTimeout(resolve, 5000))
  const runs = [finishedRun, waitingRun].map((id) => `/runs/${id}/steps/make`)
  const state = await answers([
    '/keys',
    '/tokens',
    '/invitations',
    '/workflows/report',
    `/runs/${finishedRun}`,
    ...runs,
  ])
  state['/kv?prefix=key/'] = { entries: (await api('GET /kv?prefix=key/')).entries }
  state['/servers/notes'] = { definition: (await api('GET /servers/notes')).definition }
  const files = await answers([historyRoute, `/audit?to=${Date.now()}&limit=1000`])
  const { outputs } = await api(`GET /runs/${finishedRun}`)
  await node.kill('SIGTERM')

  const stored = packDirectory(node.dataDir)
  const reported = {
    time: Date.now(),
    secret,
    key,
    state,
    local: files,
    keyedCall,
    waitingRun,
    outputs,
    notification,
    level3,
    level4,
    level5,
    level6,
    level7,
    level8,
    level9: { ...level9, memories },
    level12: { ...level12, stored: await readLevel12(release, node.dataDir) },
    level13,
  }
  await writeFile(path.join(target, 'data-directory.json.gz'), gzipSync(JSON.stringify({ ...stored, ...reported })))
  await writeFile(path.join(target, 'logins.json'), await signInFile(cli))
  await writeFile(path.join(target, 'connected.json'), await connectFile(cli))
  const packed = {
    'created-cluster': writeCreatedCluster,
    installation: writeInstallation,
    'restored-directory': writeRestoredDirectory,
    'anonymous-directory': writeAnonymousDirectory,
  }
  for (const [name, write] of Object.entries(packed))
    await writeFile(path.join(target, `${name}.json.gz`), gzipSync(JSON.stringify(await write(release))))
  // No later release can be held at level 12.
  if (lastRelease.featureLevel === 13)
    await writeFile(
      path.join(target, 'held-directory.json.gz'),
      gzipSync(JSON.stringify(await writeHeldDirectory(release))),
    )
  console.log(Object.keys(stored.files).join('\n'))
} catch (error) {
  await rm(target, { recursive: true })
  throw error
} finally {
  webhook.close()
  shop.close()
  bank.close()
  await registry.stop()
  await cluster.stop()
}
