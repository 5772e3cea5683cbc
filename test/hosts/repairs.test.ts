/** The repairs that need another address or another machine, as the guides give them. The tests build on each other. */
import { afterAll, beforeAll, expect, it } from 'vitest'
import { expectShown, guideSteps } from '../guide-output.ts'
import {
  hosts,
  joinCommandIn,
  journalOf,
  keptOn,
  newMachine,
  on,
  running,
  untilHealthy,
  verdictOn,
} from './service-machines.ts'

beforeAll(async () => {
  for (const number of [1, 2, 3]) await newMachine(number)
  const join = joinCommandIn(await on(1, 'sudo quorate create --service'))
  for (const number of [2, 3]) await on(number, join)
  await on(1, 'quorate kv put kept 1')
})
afterAll(() => Promise.all([...running].map((host) => host.stop())))

it('follows a machine to its new address', async () => {
  await untilHealthy(1)
  await hosts[3].sh('ip address del 10.0.0.3/8 dev eth0; ip address add 10.0.0.33/8 dev eth0')
  await hosts[3].restart()
  await expect.poll(() => journalOf(3)).toContain('put 10.0.0.33 in advertise.http, advertise.peer, advertise.raft')
  await expect.poll(() => verdictOn(1)).toBe('degraded')
  await on(3, "sudo sed -i 's/10.0.0.3:/10.0.0.33:/' /etc/quorate/cluster.yaml\nsudo systemctl restart quorate")
  await untilHealthy(1)
  await untilHealthy(3)
  expect(await on(1, 'quorate connect --no-clients\nquorate whoami --url https://10.0.0.33:6270')).toContain(
    'key:admin',
  )
  expect(await keptOn(3)).toBe(1)
})

it('takes back a machine that was removed by mistake', async () => {
  await on(2, 'sudo systemctl stop quorate')
  await expect.poll(() => on(1, 'quorate node remove n2 || true')).toContain('removed')
  await on(1, 'quorate kv put kept 2\nquorate raft add-learner n2')
  await on(2, 'sudo systemctl start quorate')
  await untilHealthy(1)
  // The login forgot the removed node, and learns it again with any command.
  const read = 'quorate status >/dev/null\nquorate kv get kept --json --url https://10.0.0.2:6270'
  expect(JSON.parse(await on(1, read)).value).toBe(2)
  await expect(keptOn(2)).rejects.toThrow("the cluster refuses this machine's admin key")
})

it('restores a backup on a new machine after the loss of all machines', async () => {
  await on(1, 'quorate snapshot save saved.snapshot')
  await hosts[1].sh('tar -cf /srv/rescued.tar -C /home/ada saved.snapshot -C /etc/quorate secret')
  for (const host of running) await host.stop()
  running.clear()
  for (const number of [4, 5]) await newMachine(number)

  const [restore] = guideSteps('docs/operate/backup-and-recovery.md', 'Restore when all machines are lost')
  await hosts[4].sh('tar -xf /srv/rescued.tar -C /home/ada; chown ada /home/ada/{secret,saved.snapshot}')
  const said = await on(4, restore.commands.replace('FILE', 'saved.snapshot'))
  console.log(said)
  expectShown(said, restore.shown)
  await on(4, /quorate key print \| .*/.exec(said)[0])
  await on(5, joinCommandIn(await on(4, 'quorate token create')))
  await on(4, 'quorate connect --no-clients')
  await untilHealthy(5)
  // Root's login from `create` lacks the restored CA, so `sudo quorate` uses the machine's key.
  expect([await keptOn(4), await keptOn(5)]).toEqual([2, 2])

  // A machine that has joined has no login, so its steps use the machine's key.
  for (const number of [4, 5]) await on(number, 'sudo systemctl stop quorate')
  await hosts[5].sh('tar -xf /srv/rescued.tar -C /home/ada')
  const steps = await on(
    5,
    /^sudo quorate snapshot restore .*/m.exec(restore.commands)[0].replace('FILE', 'saved.snapshot'),
  )
  expect(steps).toMatch(/^ +sudo quorate token create/m)
})
