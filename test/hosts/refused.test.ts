/** Under systemd, a machine that its cluster has refused stays stopped, and says why. The tests build on each other. */
import { afterAll, beforeAll, expect, it } from 'vitest'
import { guideSteps } from '../guide-output.ts'
import { hosts, joinCommandIn, journalOf, keptOn, newMachine, on, running, untilHealthy } from './service-machines.ts'

const statusOn = (number: number): Promise<string> => hosts[number].sh('systemctl status quorate --full || true')

async function expectStopped(number: number, reason: string): Promise<void> {
  await expect.poll(() => statusOn(number)).toMatch(/Active: inactive \(dead\).*exec-condition/)
  const status = await statusOn(number)
  console.log(status)
  expect(status).toContain(reason)
  expect(status).toContain('this node stays stopped until you delete /var/lib/quorate/refused')
}

beforeAll(async () => {
  for (const number of [1, 2, 3, 4]) await newMachine(number)
  const join = joinCommandIn(await on(1, 'sudo quorate create --service'))
  for (const number of [2, 3]) await on(number, join)
  await on(1, 'quorate kv put kept 1')
})
afterAll(() => Promise.all([...running].map((host) => host.stop())))

it('keeps a clone stopped, so that its original returns from a reboot', async () => {
  await expect.poll(() => on(1, 'quorate status || true')).toContain('survives 1 failure')
  await hosts[3].sh(`systemctl kill --signal=STOP quorate
    tar -C / -cf /srv/clone.tar etc/quorate var/lib/quorate
    systemctl kill --signal=CONT quorate`)
  await untilHealthy(3)
  await hosts[4].sh("tar -C / -xf /srv/clone.tar; sed -i 's/10.0.0.3:/10.0.0.4:/' /etc/quorate/cluster.yaml")
  await on(4, 'sudo quorate start --service || true')
  await expectStopped(4, 'another process is running as node n3')
  expect((await journalOf(4)).match(/"event":"node-started"/g)).toHaveLength(1)
  await expect(on(4, 'sudo quorate start --service')).rejects.toThrow('until you delete /var/lib/quorate/refused')

  await hosts[4].restart()
  await hosts[3].restart()
  for (const number of [1, 3]) await untilHealthy(number)
  await expectStopped(4, 'another process is running as node n3')
  expect(await keptOn(3)).toBe(1)
})

it('keeps a replaced machine stopped, and takes it back with the steps of the guide', async () => {
  await hosts[3].sh('systemctl stop quorate')
  await expect.poll(() => on(1, 'quorate node replace n3 || true')).toContain('the cluster awaits n3')
  await hosts[3].restart()
  await expectStopped(3, 'node n3 was replaced')

  const [takeBack] = guideSteps('docs/reference/operate/membership.md', 'If the old machine starts again')
  await on(1, takeBack.commands)
  await on(3, 'sudo rm /var/lib/quorate/refused\nsudo systemctl start quorate')
  await expect
    .poll(() => on(1, 'quorate status || true'))
    .toContain('all 3 nodes are up. The cluster survives 1 failure')
})

it('starts the last release with the unit of this build', async () => {
  await hosts[4].sh(`rm -r /etc/quorate /var/lib/quorate /etc/systemd/system/quorate.service
    npm install -g /srv/released/quorate-*.tgz
    quorate create --service
    cp /srv/current/package/examples/deploy/systemd/quorate.service /etc/systemd/system/
    systemctl daemon-reload
    systemctl restart quorate`)
  await untilHealthy(4)
  expect(await hosts[4].sh('systemctl show quorate --property=ExecCondition')).toContain('status=0')
})
