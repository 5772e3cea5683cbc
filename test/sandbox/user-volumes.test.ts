/** A package in the sandbox, whose users share its code through layers and each have a volume. */
import { readFileSync, writeFileSync } from 'node:fs'
import { randomBytes } from 'node:crypto'
import { expect, it } from 'vitest'
import { cluster, publish } from '../e2e/servers/package-bed.ts'
import { killNodeOf, launcher, run, shown, succeeds, useTeamCluster, volumeOf } from '../e2e/servers/user-volume-bed.ts'
import { directoryWith } from '../features/servers/packages/archives.ts'

useTeamCluster('sandboxed')

const files = `[here + 'data', process.env.HOME + '/data']`
const append = (who: string, text: string) =>
  run(who, `for (const file of ${files}) fs.appendFileSync(file, '${text}')`)
const read = (who: string) => run(who, `return [version, ...${files}.map((file) => fs.readFileSync(file, 'utf8'))]`)
const warnings = async () => (await shown()).warnings.filter((text: string) => /volume/.test(text))
const users = ['ada', 'bob']

it("a package's users each keep their own files through kills and updates", { timeout: 600_000 }, async () => {
  // Starts each volume with its user's home and the files beside the code.
  publish('notes', '1.0.0')
  await succeeds('server', 'add', 'notes', '--replicas', '1', '--set', 'volume=false', ...launcher)
  for (const who of users) await append(who, who)
  const { replicas } = await shown()
  await succeeds('server', 'update', 'notes', '--yes', '--user-volumes')
  for (const who of users) expect(await read(who)).toEqual(['1.0.0', who, who])
  expect(await warnings()).toEqual([])
  const earlierHome = `${cluster.node(replicas[0].node).dataDir}/sandboxes/notes@${(await volumeOf('ada')).owner}`

  // Hides a volume from another user's process on the same node.
  const { node, owner } = await volumeOf('ada')
  const volumes = `${cluster.node(node).dataDir}/user-volumes`
  expect(await run('bob', `return fs.readdirSync('${volumes}')`)).toEqual([`notes@${(await volumeOf('bob')).owner}`])
  expect(await run('ada', `return fs.readdirSync('${volumes}')`)).toEqual([`notes@${owner}`])

  // Warns of a file in an earlier home that the volume lacks.
  writeFileSync(`${earlierHome}/late`, 'late')
  await expect.poll(warnings).toEqual([expect.stringContaining(`not in their volume, in ${earlierHome}; `)])

  // Keeps both kinds of files through a kill and an update.
  for (const who of users) await append(who, '+1')
  const killed = await killNodeOf('ada')
  for (const who of users) expect(await read(who)).toEqual(['1.0.0', `${who}+1`, `${who}+1`])
  for (const who of users) await append(who, '+2')
  publish('notes', '2.0.0', {}, { large: randomBytes(100_000).toString('hex') })
  await succeeds('server', 'update', 'notes', '--yes', '--', 'npx', '-y', 'notes@2.0.0')
  for (const who of users) expect(await read(who)).toEqual(['2.0.0', `${who}+1+2`, `${who}+1+2`])
  expect(await warnings()).toEqual([])

  // Keeps the files although the package is larger than a volume.
  await succeeds('server', 'update', 'notes', '--yes', '--set', 'volume.bytesMax=64KiB', '-e', 'NEW_PROCESS=1')
  for (const who of users) await append(who, '+3')
  for (const who of users) expect(await read(who)).toEqual(['2.0.0', `${who}+1+2+3`, `${who}+1+2+3`])
  expect(await warnings()).toEqual([])

  // Keeps each user's files beside a script below an upload's node_modules.
  await killed.restart()
  const source = readFileSync(new URL('../fixtures/volume-server.mjs', import.meta.url), 'utf8')
  const code = `Object.assign(globalThis, { version: 'upload', here: new URL('.', import.meta.url).pathname })\n${source}`
  const upload = directoryWith({ 'node_modules/notes/index.mjs': code })
  await succeeds('server', 'update', 'notes', '--yes', '--upload', upload, '--', 'node', 'node_modules/notes/index.mjs')
  for (const who of users) await run(who, `fs.writeFileSync(here + 'uploaded', '${who}')`)
  await killNodeOf('ada')
  for (const who of users)
    expect(await run(who, `return [version, fs.readFileSync(here + 'uploaded', 'utf8')]`)).toEqual(['upload', who])
})
