/** When `install` stops or goes back, its message is enough to get a working cluster. The tests build on each other. */
import { readFileSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import { afterAll, beforeAll, expect, it } from 'vitest'
import { stageArchive } from '../../../scripts/lib/archive.ts'
import { archiveName, archivePaths } from '../../../src/cli/commands/install/layout.ts'
import { supportedFeatureLevel } from '../../../src/model/cluster/feature-level.ts'
import { bootHost } from './host.ts'
import { shared } from './places.ts'
import { hosts, on, untilHealthy } from './service-machines.ts'

const [first, second] = ['91.0.0', '91.0.1']
const install = (version: string): string =>
  `sudo /srv/${archiveName({ version, arch: process.arch })}/bin/quorate install`
const pid = (): Promise<string> => hosts[1].sh('systemctl show quorate --value --property MainPID')
async function failureOf(script: string): Promise<string> {
  const said = await on(1, `if ${script}; then exit 1; fi`)
  console.log(said)
  return said
}

beforeAll(async () => {
  stageArchive(shared, { version: first })
  stageArchive(shared, {
    version: second,
    change(root) {
      const main = path.join(root, archivePaths.package, 'dist/cli/main.js')
      const fault = `if (process.env.INVOCATION_ID && process.env.FAULT) throw new TypeError('cannot load ' + process.env.FAULT);\n`
      writeFileSync(main, readFileSync(main, 'utf8').replace(/^(?:#!.*\n)?/, `$&${fault}`))
    },
  })
  hosts[1] = await bootHost('10.0.0.1')
  await hosts[1].sh(`npm install -g /srv/0.10.0/quorate-*.tgz
    apt-get install -y bubblewrap
    useradd --create-home --shell /bin/bash ada
    echo "127.0.0.1 $(hostname)" >>/etc/hosts
    echo 'ada ALL=(ALL) NOPASSWD: ALL' >/etc/sudoers.d/ada`)
  await on(1, 'sudo quorate create --service')
})
afterAll(() => hosts[1]?.stop())

it('stops before it leaves data below node_modules behind, and its steps keep that data', async () => {
  await hosts[1].sh('mkdir /home/ada/memory; cd /home/ada/memory; npm install @modelcontextprotocol/server-memory')
  await on(
    1,
    `quorate server add memory --volume --upload memory -- node node_modules/@modelcontextprotocol/server-memory/dist/index.js
    quorate tool call memory__create_entities --args '{"entities":[{"name":"kept-note","entityType":"note","observations":[]}]}'`,
  )
  const before = await pid()
  const said = await failureOf(`${install(first)} --yes`)
  expect(await pid()).toBe(before)
  expect(said.match(/FILE +\/.*/g)).toEqual([expect.stringMatching(/server-memory\/dist\/memory\.jsonl$/)])

  await hosts[1].sh('systemctl stop quorate')
  expect(await failureOf(install(first))).toContain('--data-saved')
  await hosts[1].sh('systemctl start quorate')
  await untilHealthy(1)

  const valueOf = (name: string): string => new RegExp(`^  ${name} +(.*)$`, 'm').exec(said)?.[1] ?? 'saved'
  const [save, ...putBack] = said
    .match(/^ {5}\S.*/gm)
    .map((line) => line.replaceAll(/SERVER|FILE|PLACE|SAVED/g, valueOf))
  await on(1, save)
  console.log(await on(1, `${install(first)} --yes --data-saved`))
  await expect.poll(() => on(1, 'quorate upgrade status')).toContain(`feature level ${supportedFeatureLevel} of`)
  await on(1, putBack.join('\n'))
  await expect.poll(() => on(1, 'quorate tool call memory__read_graph || true')).toContain('kept-note')
  expect(await on(1, 'quorate server volume export memory | tar -xO')).toContain('kept-note')
  await untilHealthy(1)
})

it('shows what a release has thrown while it loaded, and upgrades once the cause is gone', async () => {
  await hosts[1].sh("echo 'FAULT=the-addon' >/etc/quorate/environment")
  const said = await failureOf(`${install(second)} --yes`)
  expect(said).toMatch(/TypeError: cannot load the-addon\n +at /)
  expect(said).toContain(`n1 runs ${first} again`)

  await hosts[1].sh('rm /etc/quorate/environment')
  await on(1, /sudo \S+ kv delete \S+/.exec(said)[0])
  expect(await on(1, `${install(second)} --yes`)).toContain(`upgraded n1 from ${first} to ${second}`)
  await untilHealthy(1)
})

it('asks before a downgrade on a terminal, and only warns a script', async () => {
  const before = await pid()
  const said = await failureOf(`echo n | script --quiet --return --command '${install(first)}' /dev/null`)
  expect(said).toMatch(/Downgrade\? .*this machine keeps 91\.0\.1/s)
  expect(await pid()).toBe(before)
  expect(await on(1, `${install(first)} --yes`)).toMatch(/it downgrades 91\.0\.1 to 91\.0\.0.*downgraded n1/s)
})
