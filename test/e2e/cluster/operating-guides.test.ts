/**
 * Follows the guides for the most common operating tasks on one cluster, and checks the output that they show. The
 * nodes run in the foreground, so this file does what systemd would. test/hosts has real services.
 */
import { afterAll, beforeAll, expect, it, vi } from 'vitest'
import { expectShown, guideSteps, type GuideStep } from '../../guide-output.ts'
import { CreatedCluster } from '../created-cluster.ts'

const membership = 'docs/operate/membership.md'
const backup = 'docs/operate/backup-and-recovery.md'
/** The status that each procedure ends with. */
const [healthy] = guideSteps(membership, 'Reboot a machine')
const cluster = new CreatedCluster()
/** The last link that a command has printed. */
let link = ''

async function type(command: string, machine: string): Promise<string> {
  if (command === 'sudo reboot' || command === 'sudo systemctl stop quorate') {
    await cluster.stop(machine, 'SIGTERM')
    return ''
  }
  if (command === 'sudo systemctl start quorate') return (await cluster.start(machine)).stderr
  const flags = /^sudo quorate join LINK (.*)--service$/.exec(command)?.[1]
  if (flags !== undefined) return (await cluster.join(machine, link, ...flags.split(' ').filter(Boolean))).stderr

  expect(command).toMatch(/^(?:sudo )?quorate /)
  const local = { FILE: 'before-upgrade.snapshot', '/etc/quorate/cluster.yaml': cluster.at(machine, 'cluster.yaml') }
  const words = command.replace(/^.*?quorate /, '').split(' ')
  const output = await cluster.inTerminal(words.map((word) => local[word] ?? word))
  link = /quorate:\/\/\S+/.exec(output)?.[0] ?? link
  return output
}

async function follow({ commands, shown = '' }: GuideStep, machine = 'a'): Promise<void> {
  const attempt = async () => {
    let output = ''
    for (const command of commands.trim().split('\n')) output += await type(command, machine)
    expectShown(output.replaceAll(cluster.at(machine, 'data'), '/var/lib/quorate'), shown, [/\d+ seconds?/])
  }
  // A reader repeats only this command, while the cluster notices a change.
  await (commands === 'quorate status\n' ? vi.waitFor(attempt, { timeout: 60_000, interval: 2000 }) : attempt())
}

beforeAll(async () => {
  const created = await cluster.create('a')
  for (const machine of ['b', 'c']) await cluster.join(machine, created.link)
  await cluster.until('/status', ({ verdict }) => verdict.failureTolerance === 1)
})
afterAll(() => cluster.close())

it('an operator follows the guides from a reboot to a lost quorum', { timeout: 600_000 }, async () => {
  await expectReboot()
  await expectReplacement()
  await expectRestore()
  await expectRebuildFromSurvivor()
})

/** Reboots a machine. */
async function expectReboot() {
  const [, reboot, meanwhile, ...rest] = guideSteps(membership, 'Reboot a machine')
  expect(rest).toEqual([])
  await follow(healthy)
  await follow(reboot, 'c')
  await follow(meanwhile)
  await cluster.start('c')
  await follow(healthy)
}

/** Replaces a dead machine. */
async function expectReplacement() {
  const [before, token, join, ...rest] = guideSteps(membership, 'Replace a dead machine')
  expect(rest).toEqual([])
  await cluster.stop('c')
  await follow(before)
  await follow(token)
  await follow(join, 'd')
  await follow(healthy)
}

/** Restores a backup. */
async function expectRestore() {
  await cluster.json('kv', 'put', 'price', '1')
  await follow(guideSteps(backup, 'Save a snapshot')[0])
  await cluster.json('kv', 'put', 'price', '2')

  const [stop, restore, start, join] = guideSteps(backup, 'Restore')
  await Promise.all(['a', 'b', 'd'].map((machine) => follow(stop, machine)))
  await follow(restore)
  await follow(start)
  await follow(join, 'b')
  await follow({ ...join, shown: join.shown.replaceAll('n2', 'n3') }, 'd')
  await follow(healthy)
  expect((await cluster.inTerminal(['kv', 'get', 'price'])).trim()).toBe('1')
}

/** Rebuilds the cluster from one survivor. */
async function expectRebuildFromSurvivor() {
  const [recover] = guideSteps(backup, 'Lost quorum')
  const [stop, , start, join] = guideSteps(backup, 'Restore')
  await Promise.all(['a', 'b', 'd'].map((machine) => follow(stop, machine)))
  const commands = `${recover.commands.trim().replace('cluster.yaml', '/etc/quorate/cluster.yaml')} --yes`
  await follow({ ...recover, commands })
  await follow(start)
  await follow(join, 'b')
  await follow({ ...join, shown: join.shown.replaceAll('n2', 'n3') }, 'd')
  await follow(healthy)
  expect((await cluster.inTerminal(['kv', 'get', 'price'])).trim()).toBe('1')
}
