/** The guide's steps for systemd, on three hosts. */
import path from 'node:path'
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest'
import { addMemory, inviteColleague, expectUpgradeUnderCalls } from './colleague.ts'
import { bootHost, type Host } from './host.ts'
import type { Build } from './places.ts'
import { guide, newLaptop, withVariables, type Shell } from './shell.ts'

let hosts: Host[] = []
let admin: Shell
/** The directory of `init`, as the hosts see it. */
let prod = ''

const onFirst: Shell = (script) => hosts[0].sh(script)
const property = (name: string): Promise<string> => onFirst(`systemctl show quorate --value --property ${name}`)
const journal = (priority: string): Promise<string> => onFirst(`journalctl -u quorate -p ${priority}`)
const stopHosts = (): Promise<unknown> => Promise.all(hosts.splice(0).map((host) => host.stop()))

async function deploy(build: Build): Promise<void> {
  const laptop = newLaptop()
  await laptop.sh(guide('quorate init prod --hosts'))
  admin = withVariables(laptop.sh, guide('prod/admin.key'))
  prod = `/srv/${path.basename(laptop.home)}/prod`
  hosts = await Promise.all([1, 2, 3].map((number) => bootHost(`10.0.0.${number}`)))
  // Copying the first host's installation is much quicker than repeating it.
  await onFirst(`npm install -g /srv/${build}/quorate-*.tgz
    tar -C /usr/local -cf /srv/installed.tar bin/quorate lib/node_modules/quorate`)
  await Promise.all(hosts.slice(1).map(({ sh }) => sh('tar -C /usr/local -xf /srv/installed.tar')))
  // One after another, so that the first start must end without a quorum.
  const steps = build === 'current' ? guide('useradd') : guide('useradd').replace('quorate precompile\n', '')
  for (const [index, { sh }] of hosts.entries()) await sh(`cd ${prod}\n${steps.replace('n1', `n${index + 1}`)}`)
  const awaitReadiness = guide('/readyz').trim().split('\n').at(-1)
  for (const { sh } of hosts) await sh(awaitReadiness)
  await admin(addMemory)
}

/** Adds a line to the first node's file, for one test. */
async function configure(line: string): Promise<void> {
  await onFirst(`echo '${line}' >>/etc/quorate/cluster.yaml`)
  onTestFinished(async () => {
    await onFirst(`cp ${prod}/n1/cluster.yaml /etc/quorate/; systemctl reload-or-restart quorate`)
  })
}

describe('a new cluster', () => {
  beforeAll(() => deploy('current'))
  afterAll(stopHosts)

  it('serves a colleague from a sandbox, on hosts without a route out', async () => {
    console.log(await onFirst('systemctl --version | sed 1q; node --version; bwrap --version'))
    await inviteColleague(admin)
    expect(await onFirst('ip route show default')).toBe('')
  })

  it('survives a reload right after a restart', async () => {
    await onFirst('systemctl restart quorate; systemctl reload quorate')
    await expect.poll(() => journal('info')).toMatch(/ quorate\[\d+\]: \{"level":"info".*"config-reloaded"/)
    expect([await property('ActiveState'), await property('NRestarts')]).toEqual(['active', '0'])
  })

  it.each([
    ['log: { levle: info }', /error: cluster.yaml:\d+: log.levle: unknown key/],
    ['consensus: { heartbeatMs: 50 }', /error: .*consensus.heartbeatMs needs a restart/],
  ])('fails a reload with "%s", says why, and keeps the node', async (line, reason) => {
    const pid = await property('MainPID')
    await configure(line)
    await expect(onFirst('systemctl reload quorate')).rejects.toThrow('Job for quorate.service failed')
    await expect.poll(() => journal('warning')).toMatch(reason)
    expect(await journal('warning')).toContain('"config-reload-failed"')
    expect(await journal('warning')).not.toContain('"level":"info"')
    expect([await property('ActiveState'), await property('MainPID')]).toEqual(['active', pid])
  })

  it('fails a start with an invalid file, says why, and stays failed', async () => {
    await configure('log: { level: loud }')
    await expect(onFirst('systemctl restart quorate')).rejects.toThrow('Job for quorate.service failed')
    await expect.poll(() => journal('err')).toMatch(/error: cluster.yaml:\d+: log.level/)
    expect(await property('ActiveState')).toBe('failed')
  })

  it('starts a killed node again, which then reloads', async () => {
    await onFirst('systemctl kill --kill-whom=main --signal=KILL quorate')
    await expect.poll(() => property('NRestarts')).toBe('1')
    await expect.poll(() => property('ActiveState')).toBe('active')
    await onFirst('systemctl reload quorate')
  })

  it('takes a renewed certificate', async () => {
    const [renew, copy] = guide('--renew').split('\n')
    await admin(renew)
    await onFirst(copy.replace('scp prod', `cp ${prod}`).replace('root@10.0.0.1:', ''))
    await expect.poll(() => journal('info')).toContain('certificate-reloaded')
  })
})

it('upgrades the last release, and its unit, without a failed call', async () => {
  onTestFinished(async () => {
    await stopHosts()
  })
  await deploy('released')
  await expectUpgradeUnderCalls(admin, await inviteColleague(admin), async () => {
    for (const { sh } of hosts) await sh(`cd /srv/current\n${guide('systemctl daemon-reload')}`)
  })
  expect(await property('Type')).toBe('notify')
})
