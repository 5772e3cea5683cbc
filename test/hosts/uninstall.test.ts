/** The guide to installing and uninstalling, on three hosts without Node.js. The tests build on each other. */
import path from 'node:path'
import { afterAll, beforeAll, expect, it } from 'vitest'
import { packArchive, stageArchive } from '../../scripts/lib/archive.ts'
import { expectShown, guideSteps } from '../guide-output.ts'
import { addMemory } from './colleague.ts'
import { bootHost, type Host } from './host.ts'
import { shared } from './places.ts'
import type { Shell } from './shell.ts'

const unitFile = '/etc/systemd/system/quorate.service'
const nodeFolders = ['/etc/quorate', '/etc/quorate-admin', '/var/cache/quorate', '/var/lib/quorate']

const page = 'docs/start/install.md'
const [, installing] = guideSteps(page, 'Install the archive')
const [uninstalling] = guideSteps(page, 'Uninstall')
const [name, version] = /quorate-([\d.]+)-linux-x64/.exec(installing.commands)
const unpacked = `${name}/bin/quorate`

let hosts: Host[] = []

/** A shell of root, with both outputs. */
const shellOn =
  (index: number): Shell =>
  (script) =>
    hosts[index].sh(`exec 2>&1\n${script}`)
const [first, second, third] = [shellOn(0), shellOn(1), shellOn(2)]

/** Everything on the host that is named after Quorate. */
async function traces(sh: Shell): Promise<string[]> {
  const found = await sh(`find /etc /opt /usr/local /var/lib /var/cache /run -xdev -name '*quorate*' -prune | sort
    getent passwd quorate >/dev/null && echo user || true
    getent group quorate >/dev/null && echo group || true`)
  return found === '' ? [] : found.split('\n')
}

const install = (sh: Shell): Promise<string> => sh(`${unpacked} install`)

beforeAll(async () => {
  const folder = path.join(shared, 'uninstall')
  packArchive(stageArchive(folder, { version }), folder)
  hosts = await Promise.all([1, 2, 3].map((number) => bootHost(`10.0.0.${number}`)))
  for (const sh of [first, second, third])
    await sh(`rm -r /usr/local/bin/{node,npm,npx} /usr/local/lib/node_modules; apt-get install -y bubblewrap
      echo "127.0.0.1 $(hostname)" >>/etc/hosts
      ln -s /srv/uninstall/${name}.tar.gz`)
})
afterAll(() => Promise.all(hosts.map((host) => host.stop())))

it('removes all that install has written, and nothing else', async () => {
  const everything = 'find / -xdev \\( -path /root -o -path /var/log \\) -prune -o -print | sort'
  const before = await first(everything)
  expectShown(await first(installing.commands), installing.shown)
  await first(uninstalling.commands)
  expect(await first(everything)).toBe(before)
})

it('forms a cluster', async () => {
  await Promise.all([first, second, third].map((sh) => sh(installing.commands)))
  const [join] = /^sudo quorate join .*/m.exec(await first('quorate create --service'))
  for (const sh of [second, third]) await sh(join)
  await expect.poll(() => first('quorate status --json')).toContain('survives 1 failure')
})

it("runs an npx server in a sandbox, with the archive's Node.js and the machine's registry", async () => {
  await first(addMemory)
  const entities = [{ name: 'kept', entityType: 'note', observations: [] }]
  await first(`quorate tool call memory__create_entities --args '${JSON.stringify({ entities })}'`)
  const processes = await Promise.all([first, second, third].map((sh) => sh('ps -eo exe:80,args')))
  expect(processes.join('\n')).toMatch(/^\/usr\/bin\/bwrap /m)
  expect(processes.join('\n')).toMatch(/^\/opt\/quorate\/[^/]+\/node\/bin\/node .*mcp-server-memory/m)
})

it('refuses a user who is not root, and a member, whether it runs or not', async () => {
  const before = await traces(third)
  await expect(third('runuser -u node quorate uninstall')).rejects.toThrow('run this command with sudo')
  const refusal = /n3 is a member of a cluster with n1 and n2, so nothing was changed\n.*"sudo quorate node leave"/
  await expect(third('quorate uninstall --purge --yes')).rejects.toThrow(refusal)
  await expect(third('systemctl is-active quorate; systemctl stop quorate; quorate uninstall')).rejects.toThrow(refusal)
  await third('systemctl start quorate')
  expect(await traces(third)).toEqual(before)
})

it('waits for an install that is under way', async () => {
  const before = await traces(third)
  await third(`exec 9</opt/quorate/.lock; flock 9; : >said
    quorate uninstall --force >said 2>&1 9<&- &
    until grep -q 'waiting: another' said; do kill -0 $!; sleep 0.1; done
    kill -9 $!; systemctl is-active quorate`)
  expect(await traces(third)).toEqual(before)
})

it('removes a node that has left, and keeps its files', async () => {
  await expect.poll(() => third('quorate status --healthy').then(() => true)).toBe(true)
  await third('quorate node leave')
  await expect.poll(() => third('systemctl is-active quorate || true')).toBe('inactive')
  const files = `find ${nodeFolders.join(' ')} -type f -exec sha256sum {} + | sort`
  const before = await third(files)
  const said = await third(uninstalling.commands)
  console.log(said)
  expectShown(said, uninstalling.shown)
  expect(await traces(third)).toEqual([...nodeFolders, 'user', 'group'])
  expect(await third(files)).toBe(before)
})

it('purges only with consent, and then leaves nothing', async () => {
  await expect(third(`${unpacked} uninstall --purge`)).rejects.toThrow('add --yes')
  expect(await traces(third)).toEqual([...nodeFolders, 'user', 'group'])
  console.log(await third(`${unpacked} uninstall --purge --yes`))
  expect(await traces(third)).toEqual([])
  expect(await third(`${unpacked} uninstall --purge --yes`)).toContain('no version is installed')
})

it("removes a member with --force, and keeps an admin's unit, so that the node returns with its data", async () => {
  await second(`echo '# edited' >>${unitFile}; systemctl daemon-reload`)
  expect(await second('quorate uninstall --force')).toContain('because it was written or changed by hand')
  expect(await second(`pgrep -u quorate || tail -1 ${unitFile}.d/*`)).toBe('# edited')
  await install(second)
  await second('quorate start --service')
  await expect.poll(() => second('quorate tool call memory__read_graph')).toContain('kept')
})

it('finishes the purge of a removed node after a kill at each step, and keeps what is not its own', async () => {
  await expect.poll(() => first('quorate status --healthy').then(() => true)).toBe(true)
  await first('quorate node remove n2 --force')
  await expect.poll(() => second('ls /var/lib/quorate')).toMatch(/^left$/m)
  await second(`mkdir -p /mnt/{linked,bound} /etc/quorate/proxy /var/lib/quorate/{mounted,foreign}
    touch /mnt/{linked,bound}/file /etc/quorate/proxy/key.pem /var/lib/quorate/foreign/file
    chown -R quorate /mnt/* && runuser -u quorate -- ln -s /mnt/linked /var/lib/quorate/link
    mount --bind /mnt/bound /var/lib/quorate/mounted
    mkdir /root/bin && for name in systemctl userdel; do cat >/root/bin/$name <<END; chmod +x /root/bin/$name; done
#!/bin/bash
$(command -v $name) "\\$@"; code=\\$?
[[ "$name \\$1" != \\$KILL_AFTER* ]] || kill -9 \\$PPID
exit \\$code
END`)
  const killed: string[] = []
  for (const step of ['systemctl disable', 'systemctl stop', 'userdel', 'systemctl daemon-reload']) {
    killed.push(await second(`PATH=/root/bin:$PATH KILL_AFTER='${step}' quorate uninstall --purge --yes || echo $?`))
    expect(killed.at(-1), step).toMatch(/^137$/m)
  }
  expect(killed.join()).toContain('kept /mnt/linked: the link /var/lib/quorate/link led there')
  const said = await second('quorate uninstall --purge --yes')
  for (const kept of ['/etc/quorate/proxy', '/var/lib/quorate/foreign', '/var/lib/quorate/mounted'])
    expect(said).toContain(`kept ${kept}:`)
  expect(await traces(second)).toEqual(['/etc/quorate', '/var/lib/quorate'])
  expect((await second('find /mnt /etc/quorate /var/lib/quorate ! -type d | sort')).split('\n')).toEqual([
    '/etc/quorate/proxy/key.pem',
    '/mnt/bound/file',
    '/mnt/linked/file',
    '/var/lib/quorate/foreign/file',
    '/var/lib/quorate/mounted/file',
  ])
})

it('purges the running last node without --force, and a new cluster can follow', async () => {
  console.log(await first('quorate uninstall --purge --yes'))
  expect(await traces(first)).toEqual([])
  await install(first)
  expect(await first('quorate create --service')).toContain('node n1 is ready')
})
