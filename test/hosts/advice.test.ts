/** When a command for the service fails, its message is enough to get a working cluster. The tests build on each other. */
import { readFileSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import { afterAll, beforeAll, expect, it } from 'vitest'
import { stageArchive } from '../../scripts/lib/archive.ts'
import { archiveName, archivePaths } from '../../src/cli/commands/install/layout.ts'
import { supportedFeatureLevel } from '../../src/model/cluster/feature-level.ts'
import { bootHost } from './host.ts'
import { shared } from './places.ts'
import { hosts, keptOn, newMachine, on, untilHealthy } from './service-machines.ts'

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
afterAll(() => Promise.all(hosts.map((host) => host.stop())))

it('stops for data below node_modules only if the server could move, and its steps keep that data', async () => {
  await hosts[1].sh('mkdir /home/ada/memory; cd /home/ada/memory; npm install @modelcontextprotocol/server-memory')
  await on(
    1,
    `quorate server add memory --volume --upload memory -- node node_modules/@modelcontextprotocol/server-memory/dist/index.js
    quorate tool call memory__create_entities --args '{"entities":[{"name":"kept-note","entityType":"note","observations":[]}]}'`,
  )
  await on(1, 'quorate raft add-learner n2')
  // A cluster of this age upgrades only with all nodes stopped.
  await hosts[1].sh('systemctl stop quorate')
  const said = await failureOf(`${install(first)} --yes`)
  expect(said.match(/FILE +\/.*/g)).toEqual([expect.stringMatching(/server-memory\/dist\/memory\.jsonl$/)])
  expect(said).toContain('--data-saved')

  await hosts[1].sh('systemctl start quorate')
  await expect.poll(() => on(1, 'quorate raft remove n2 >/dev/null 2>&1; echo $?')).toMatch(/^0/)
  await untilHealthy(1)

  const valueOf = (name: string): string => new RegExp(`^  ${name} +(.*)$`, 'm').exec(said)?.[1] ?? 'saved'
  const [save, ...putBack] = said
    .match(/^ {5}\S.*/gm)
    .map((line) => line.replaceAll(/SERVER|FILE|PLACE|SAVED/g, valueOf))
  await on(1, save)
  await hosts[1].sh('systemctl stop quorate')
  console.log(await on(1, `${install(first)} --yes`))
  await hosts[1].sh('systemctl start quorate')
  await expect
    .poll(() => on(1, 'quorate upgrade status || true'))
    .toContain(`feature level ${supportedFeatureLevel} of`)
  await expect.poll(() => on(1, 'quorate tool call memory__read_graph || true')).toContain('kept-note')
  await on(1, 'quorate tool call memory__delete_entities --args \'{"entityNames":["kept-note"]}\'')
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
  expect(said).toMatch(/Downgrade\? .*not confirmed; nothing was changed/s)
  expect(await pid()).toBe(before)
  expect(await on(1, `${install(first)} --yes`)).toMatch(/it downgrades 91\.0\.1 to 91\.0\.0.*downgraded n1/s)
})

it('says how to name a private CA through sudo, and upgrades with it', async () => {
  // The chain lacks its root, as that of an operator's own certificate may.
  await hosts[1].sh(`cd /etc/quorate
    pem=/var/lib/quorate/tls/node.pem
    { openssl x509 -in $pem; openssl pkey -in $pem; } >own.pem
    chown quorate own.pem
    awk '/BEGIN/ { block += 1 } block == 2' $pem >/home/ada/ca.pem
    sed -i "s|$pem|/etc/quorate/own.pem|" cluster.yaml
    systemctl restart quorate`)
  const said = await failureOf(`QUORATE_CA_FILE=ca.pem ${install(second)} --yes`)
  const [advised] = /sudo env QUORATE_CA_FILE=FILE /.exec(said)
  const command = install(second).replace('sudo ', advised.replace('=FILE', '=ca.pem'))
  expect(await on(1, `${command} --yes`)).toContain(`upgraded n1 from ${first} to ${second}`)
})

it('lets root replace a CA that is not valid yet, and no other user of the machine', async () => {
  await newMachine(2)
  await on(2, 'sudo quorate create --service; quorate kv put kept 1')
  // The node makes a CA while its clock is ahead. OpenSSL has its own clock, so that command must not verify it.
  await hosts[2].sh(`echo 'const { now } = Date; Date.now = () => now() + 30 * 86400000' >/etc/ahead.cjs
    echo NODE_OPTIONS=--require=/etc/ahead.cjs >/etc/quorate/environment
    systemctl restart quorate
    useradd --create-home eve`)
  await on(2, 'NODE_TLS_REJECT_UNAUTHORIZED=0 quorate secret rotate ahead --new-ca')
  await hosts[2].sh('rm /etc/quorate/environment; systemctl restart quorate')

  const said = await on(2, 'quorate status || true')
  const [, advised] = /run "(quorate secret [^"]+)", with sudo for a service/.exec(said)
  const asEve = `sudo runuser --login eve -c 'QUORATE_CA_FILE=/tmp/ca.pem ${advised} --url https://127.0.0.1:6270'`
  expect(await on(2, `cat ~/.config/quorate/ca-*.pem >/tmp/ca.pem; ${asEve} || echo exit $?`)).toMatch(/exit 6$/)
  console.log(await on(2, `sudo ${advised}`))
  expect(await keptOn(2)).toBe(1)
  await untilHealthy(2)
})
