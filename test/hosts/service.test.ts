/** `create --service` and `join --service` on three hosts, typed by an ordinary user with sudo. The tests build on each other. */
import { afterAll, beforeAll, expect, it } from 'vitest'
import { expectShown, guideSteps } from '../guide-output.ts'
import { addMemory } from './colleague.ts'
import { bootHost, type Host } from './host.ts'
import { guide, shownFor, type Shell } from './shell.ts'

const unitFile = '/etc/systemd/system/quorate.service'
const [packages, create, join] = ['sudo apt install -y', 'sudo quorate create', 'sudo quorate join'].map((text) =>
  guide(text).trim(),
)

let hosts: Host[] = []
let link = ''

/** A login shell of the user, with both outputs. */
const asAda =
  (index: number): Shell =>
  (script) =>
    hosts[index].sh(`runuser --login ada -c 'bash -e' 2>&1 <<'END'\n${script}\nEND`)
const [first, second, third] = [asAda(0), asAda(1), asAda(2)]
const withOwnPath = (command: string): string =>
  `export PATH=/opt/node/bin:$PATH\n${command.replace('sudo', 'sudo env "PATH=$PATH"')}`
const joinCommand = (): string => join.replace('LINK', () => link)
const joinWith = (offer: string, flags = ''): string =>
  `sudo quorate join ${/sudo quorate join (\S+) --service/.exec(offer)?.[1]}${flags} --service`
const property = (index: number, name: string): Promise<string> =>
  hosts[index].sh(`systemctl show quorate --value --property ${name}`)
const cachesOn = (index: number, prefix = '/usr/local'): Promise<string> =>
  hosts[index].sh(`find ${prefix}/lib/node_modules/quorate/dist -name '*.cache' -printf '%u %m %f\\n' |
    sed -E 's/script[.][^.]+[.](\\w+).*/\\1/' | sort`)
const allCaches = ['program.client', 'program.node', 'stdio.client', 'thread.all']
  .map((name) => `root 644 ${name}`)
  .join('\n')
/** Nodes that have just joined are healthy before they vote. */
const failureTolerance = async (): Promise<number> =>
  JSON.parse(await first('quorate status --json 2>/dev/null || true')).verdict.failureTolerance
const verdict = async (): Promise<string> =>
  JSON.parse(await first('quorate status --json 2>/dev/null || true')).verdict.state
const callMemory = (index: number): Promise<string> =>
  first(`quorate tool call on-n${index + 1}__read_graph`).catch((error) => error.message)

beforeAll(async () => {
  hosts = await Promise.all([1, 2, 3].map((number) => bootHost(`10.0.0.${number}`)))
  await hosts[0].sh(`npm install -g /srv/current/quorate-*.tgz
    tar -C /usr/local -cf /srv/installed.tar bin/quorate lib/node_modules/quorate`)
  await Promise.all(
    hosts.map(async ({ sh }, index) => {
      if (index > 0) await sh('tar -C /usr/local -xf /srv/installed.tar')
      await sh(`useradd --create-home --shell /bin/bash ada
        echo "127.0.0.1 $(hostname)" >>/etc/hosts
        printf '%s\\n' 'ada ALL=(ALL) NOPASSWD: ALL' 'Defaults umask=077' >/etc/sudoers.d/ada`)
      await asAda(index)(packages)
    }),
  )
  // The second host has the user but not its group. The third has the group, and Node.js outside systemd's PATH.
  await hosts[1].sh('useradd --system --no-user-group quorate')
  await hosts[2].sh(`groupadd --system quorate
    mkdir /opt/node && mv /usr/local/{bin,lib,etc} /opt/node/`)
})
afterAll(() => Promise.all(hosts.map((host) => host.stop())))

it.each([
  ['quorate create --service', 'run this command with sudo'],
  ['sudo quorate create --service --port 443', 'cannot listen on port 443'],
  ['sudo quorate start --service', '/etc/quorate/cluster.yaml does not exist'],
  ['quorate precompile', 'run this as the owner of the installation'],
])('refuses "%s", and changes nothing', async (command, reason) => {
  await expect(first(command)).rejects.toThrow(reason)
  await hosts[0].sh(`test ! -e /etc/quorate -a ! -e /var/lib/quorate -a ! -e ${unitFile}`)
})

it('creates a cluster, and signs in the user who ran sudo', async () => {
  const said = await first(create)
  console.log(said)
  expectShown(said, shownFor('sudo quorate create --service\n'))
  expect(said).not.toContain('warning')
  link = /^sudo quorate join (\S+) --service$/m.exec(said)?.[1]
  expect(await first('quorate whoami')).toContain('admin')
  expect(await first('sudo quorate whoami')).toContain('admin')
  expect(await hosts[0].sh('find /home/ada ! -user ada -o ! -group ada')).toBe('')
  expect(await hosts[0].sh(`ps -o user= -p ${await property(0, 'MainPID')}`)).toBe('quorate')
})

it("leaves compiled code that belongs to root, and that the node's user loads", async () => {
  expect(await cachesOn(0)).toBe(allCaches)
  expect(await hosts[0].sh('find /tmp -maxdepth 1 -name "quorate-*"')).toBe('')
  const spy = `const vm = require('vm'), { Script } = vm
    vm.Script = class extends Script {
      constructor(code, options) {
        super(code, options)
        if (options?.filename?.endsWith('.script')) require('fs').writeSync(2, require('path').basename(options.filename) + ' rejected: ' + this.cachedDataRejected + require('os').EOL)
      }
    }`
  await hosts[0].sh(`cat >/etc/quorate/spy.cjs <<'END'\n${spy}\nEND
    echo 'NODE_OPTIONS=--require=/etc/quorate/spy.cjs' >/etc/quorate/environment
    systemctl restart quorate
    rm /etc/quorate/environment`)
  await expect
    .poll(() => hosts[0].sh('journalctl -u quorate -o cat | grep rejected: || true'))
    .toBe('program.script rejected: false\nthread.script rejected: false')
  await first('sudo quorate start --service')
})

it('joins a host that has the user already', async () => {
  const said = await second(joinCommand())
  console.log(said)
  expectShown(said, shownFor(join))
  expect(said).not.toContain('warning')
})

it('says why a service has failed to start, and succeeds at the second attempt', async () => {
  await hosts[2].sh(
    `mkdir ${unitFile}.d; printf '[Service]\\nEnvironment=QUORATE_LOG_LEVEL=loud\\n' >${unitFile}.d/own.conf`,
  )
  const said = await third(withOwnPath(joinCommand())).catch((error) => error.message)
  console.log(said)
  expect(said).toMatch(/its service has failed.*QUORATE_LOG_LEVEL.*sudo quorate start --service/s)
  await hosts[2].sh(`rm -r ${unitFile}.d`)
  expect(await third(withOwnPath('sudo quorate start --service'))).toContain('node n3 is ready')
  expect(await cachesOn(2, '/opt/node')).toBe(allCaches)
  await expect.poll(verdict).toBe('healthy')
})

it.each([0, 2])('runs an npx server in a sandbox on host %i', async (index) => {
  const name = `on-n${index + 1}`
  await first(addMemory.replace('memory --volume', `${name} --where node=n${index + 1}`))
  expect(JSON.parse(await first(`quorate server show ${name} --json`)).definition.sandbox).toBeTruthy()
  expect(await callMemory(index)).toContain('"entities"')
})

it('makes root an admin on a host without a login, with a key that nobody else can read', async () => {
  expect(await second('sudo quorate whoami')).toContain('key:quorate:root@n2')
  await expect(second('quorate whoami')).rejects.toThrow('use sudo')
  await expect(hosts[1].sh('runuser -u quorate -- cat /etc/quorate-admin/key')).rejects.toThrow('Permission denied')
  expect(await hosts[1].sh('grep -o "quorate:root@n." /etc/quorate/cluster.yaml')).toBe('quorate:root@n2')
  const invitation = await second('sudo quorate invite grace --role admin 2>/dev/null')
  await second(`export XDG_CONFIG_HOME=$HOME/grace\nquorate connect '${invitation}'\nquorate key list`)
})

it("sends the machine's key to no other address", async () => {
  const elsewhere =
    'sudo env QUORATE_CA_FILE=/var/lib/quorate/tls/node.pem quorate key list --url https://10.0.0.1:6270'
  await expect(second(elsewhere)).rejects.toThrow(/key/)
  expect(await second('sudo quorate whoami --url https://10.0.0.2:6270')).toContain('key:quorate:root@n2')
})

it('reloads', async () => {
  await second('sudo systemctl reload quorate')
  await expect.poll(() => hosts[1].sh('journalctl -u quorate')).toContain('config-reloaded')
})

it('leaves the node running at a repeated join, and keeps a unit that the admin has edited', async () => {
  const pid = await property(1, 'MainPID')
  const said = await second(joinCommand())
  expect(said).toMatch(/already joined as n2.*node n2 is ready/s)
  expect(said).not.toContain('warning')
  await hosts[1].sh(`sed -i s/LimitNOFILE=.*/LimitNOFILE=9999/ ${unitFile}`)
  expect(await second(joinCommand())).toContain(`warning: kept ${unitFile}`)
  expect([await property(1, 'LimitNOFILE'), await property(1, 'MainPID')]).toEqual(['9999', pid])
})

it('returns by itself after a restart of the machine, with its server', async () => {
  const boot = (): Promise<string> => property(2, 'InvocationID')
  const before = await boot()
  await hosts[2].restart()
  expect(await property(2, 'ActiveState')).toBe('active')
  expect(await boot()).not.toBe(before)
  await expect.poll(() => callMemory(2)).toContain('"entities"')
  await expect.poll(verdict).toBe('healthy')
})

it('rewrites its certificate for a new CA', async () => {
  const issuers = (): Promise<string[]> =>
    Promise.all(hosts.map(({ sh }) => sh('openssl x509 -noout -issuer -in /var/lib/quorate/tls/node.pem')))
  const [before] = await issuers()
  await first('quorate secret rotate new-secret --new-ca')
  await expect.poll(issuers).not.toContain(before)
  for (const number of [1, 2, 3])
    await expect.poll(() => first(`quorate whoami --url https://10.0.0.${number}:6270 || true`)).toContain('key:admin')
})

it("has compiled code again after the guide's upgrade", async () => {
  await hosts[0].sh("sed -i '/Defaults umask/d' /etc/sudoers.d/ada")
  const [install, start] = guideSteps('docs/reference/operate/upgrade.md', 'Upgrade with the npm package')
  await first(`cp /srv/current/quorate-*.tgz .\n${install.commands}`)
  expect(await cachesOn(0)).toBe('')
  const said = await first(start.commands)
  expect(said).toContain('node n1 is ready')
  expect(said).not.toContain('warning')
  expect(await cachesOn(0)).toBe(allCaches)
  await expect.poll(verdict).toBe('healthy')
})

it('saves scheduled backups, and restores one with the steps that the restore prints', async () => {
  await expect.poll(() => hosts[0].sh('ls /var/lib/quorate/backups || true')).toContain('.snapshot')
  await first('quorate kv put kept 1\nquorate snapshot save saved.snapshot\nquorate kv put kept 2')
  await Promise.all([first, second, third].map((shell) => shell('sudo systemctl stop quorate')))
  const said = await first('sudo quorate snapshot restore saved.snapshot --config /etc/quorate/cluster.yaml --replace')
  console.log(said)
  expect(said).toMatch(/sudo systemctl start quorate.*quorate token create --uses 2.*join LINK --replace --service/s)
  const offer = await first('sudo systemctl start quorate\nquorate token create --uses 2')
  const again = joinWith(offer, ' --replace')
  expect(await second(again)).toContain('node n2 is ready')
  expect(await third(withOwnPath(again))).toContain('node n3 is ready')
  await expect.poll(verdict).toBe('healthy')
  expect(JSON.parse(await first('quorate kv get kept --json --url https://10.0.0.3:6270')).value).toBe(1)
  for (const { sh } of hosts) expect(await sh('ls -d /var/lib/quorate/before-*')).toContain('before-')
})

it('replaces the first machine from another one, without a login', async () => {
  await expect.poll(failureTolerance).toBe(1)
  await hosts[0].sh('systemctl stop quorate; rm -r /etc/quorate /etc/quorate-admin /var/lib/quorate')
  let offer = ''
  await expect
    .poll(async () => (offer = await second('sudo quorate token create --replace n1 || true')))
    .toContain('quorate join')
  expect(await first(joinWith(offer))).toContain('node n1 is ready')
  await expect.poll(() => second('sudo quorate status --healthy >/dev/null; echo $?').catch(() => '')).toBe('0')
})

it("admits a key that root adds to a node's file, by the guide's steps", async () => {
  const entry = '    - { name: rescue, sha256: $hash, roles: [admin] }'
  const said = await hosts[1].sh(`${guide('openssl rand -hex 32').replace(/printf.*/, 'hash=$($& | cut -c1-64)')}
    sed -i "/^  apiKeys:/a\\\\${entry}" /etc/quorate/cluster.yaml
    systemctl restart quorate
    ${guide('QUORATE_CA_FILE=DATA').trim().replace('DATA', '/var/lib/quorate').replace('NAME', 'rescued')}`)
  expect(said).toContain('https://')
})

it('recovers from a lost quorum on a machine without a login, with the steps that the recovery prints', async () => {
  await first('quorate kv put kept 3')
  await expect.poll(() => second('sudo quorate kv get kept')).toContain('3')
  await Promise.all([first, second, third].map((shell) => shell('sudo systemctl stop quorate')))
  const recover = 'sudo quorate raft recover --config /etc/quorate/cluster.yaml'
  expect(await second(recover)).toContain('nothing was changed')
  const said = await second(`echo quorate | ${recover} --force-new-cluster`)
  expect(said).toMatch(/sudo systemctl start quorate.*sudo quorate token create.*join LINK --replace --service/s)
  const offer = await second('sudo systemctl start quorate\nsudo quorate token create --uses 2')
  expect(await first(joinWith(offer, ' --replace'))).toContain('node n1 is ready')
  expect(await third(withOwnPath(joinWith(offer, ' --replace')))).toContain('node n3 is ready')
  await expect.poll(verdict).toBe('healthy')
  expect(JSON.parse(await first('quorate kv get kept --json')).value).toBe(3)
})

it('lets a node leave with its own key, which then ends', async () => {
  await expect.poll(failureTolerance).toBe(1)
  const key = await hosts[1].sh('cat /etc/quorate-admin/key')
  expect(await second('sudo quorate node leave')).toContain('n2 has left')
  const whoami = `sudo env QUORATE_API_KEY=${key} QUORATE_CA_FILE=/var/lib/quorate/tls/node.pem quorate whoami --url https://10.0.0.1:6270`
  await expect.poll(() => first(whoami).catch(() => 'refused')).toBe('refused')
})
