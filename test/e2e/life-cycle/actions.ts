/**
 * What an operator does, and what happens to the machines. Each action follows the manual, or the advice of an error, and
 * ends with every member running. Only the seed decides between variants, so that a seed repeats its sequence.
 */
import { writeFileSync } from 'node:fs'
import path from 'node:path'
import { expect } from 'vitest'
import type { Random } from '../../../src/std/random.ts'
import { waitFor } from '../../wait.ts'
import { checkServerStatus, checkStaysOut, checkVerdictsOfFault } from './checks.ts'
import { Client } from './client.ts'
import type { Machine, Site } from './site.ts'

export type Action = { isPossible?: (site: Site) => boolean; play: (site: Site, random: Random) => Promise<void> }

const pick = <T>(random: Random, items: readonly T[]): T => items[random.below(items.length)]
const fixtures = path.resolve(import.meta.dirname, '../../fixtures')
const canSpareOne = ({ members }: Site): boolean => members.length >= 3

export async function create(site: Site, random: Random): Promise<void> {
  await site.network.add('desk', '192.0.2.1')
  const machine = await site.addMachine()
  const args = ['create', site.dirOf(machine), '--host', machine.address, '--allow-path', fixtures]
  await launchDespiteInterruption(site, random, machine, args)
  machine.id = 'n1'
  site.members.push(machine)
  site.secretFile = site.newFile('secret')
  site.sh(machine, `cp ${site.dirOf(machine)}/secret ${site.secretFile}`)
  await untilRuns(site, ['status', '--check'])
  await site.run(['server', 'add', 'notes', '--volume', '--', process.execPath, `${fixtures}/volume-server.mjs`])
  site.client = new Client(site.root, (await site.run(['key', 'print'])).stdout.trim())
  const running = () => [...site.members, ...site.retired].filter(site.isOn)
  await site.client.start(site.network.via('desk'), () => running().map(({ address }) => address))
}

export const actions: Record<string, Action> = {
  join: {
    isPossible: ({ members }) => members.length < 4,
    async play(site, random) {
      const machine = await site.addMachine()
      const args = ['join', await newLink(site), site.dirOf(machine)]
      if (random.below(3) === 0) {
        const mistyped = await site.launch(machine, [...args, '--host', pick(random, site.members).address])
        expect(mistyped.code, "join with another member's address").not.toBeNull()
      }
      await launchDespiteInterruption(site, random, machine, args)
      await admit(site, machine)
    },
  },

  reboot: {
    async play(site, random) {
      const machine = pick(random, site.members)
      await site.stop(machine, pick(random, ['SIGTERM', 'SIGKILL'] as const))
      if (random.below(2) === 0) {
        await checkVerdictsOfFault(site)
        await checkServerStatus(site)
      }
      await site.start(machine)
    },
  },

  'kill all': {
    async play(site) {
      await stopAll(site, 'SIGKILL')
      await startAll(site, site.members)
    },
  },

  replace: {
    isPossible: canSpareOne,
    async play(site, random) {
      const old = pick(random, site.members)
      await site.stop(old)
      await checkVerdictsOfFault(site)
      await checkServerStatus(site)
      const link = await newLink(site, '--replace', old.id)
      site.retire(old)
      const machine = await site.addMachine()
      await launchDespiteInterruption(site, random, machine, ['join', link, site.dirOf(machine)])
      await admit(site, machine)
    },
  },

  'lose a disk': {
    isPossible: canSpareOne,
    async play(site, random) {
      const machine = pick(random, site.members)
      await site.stop(machine)
      site.sh(machine, `rm -r ${site.dirOf(machine)}/data`)
      expect((await site.start(machine)).stderr).toContain(`token create --replace ${machine.id}`)
      await site.launch(machine, [
        'join',
        await newLink(site, '--replace', machine.id),
        site.dirOf(machine),
        '--replace',
      ])
    },
  },

  // At its worst, the old machine returns after a power cut, beside a member that has missed the latest writes.
  'start a retired machine': {
    isPossible: ({ retired }) => retired.length > 0,
    async play(site, random) {
      const old = site.retired.at(random.below(2) === 0 ? -1 : random.below(site.retired.length))
      const early = canSpareOne(site) && random.below(3) > 0 ? [pick(random, site.members)] : []
      for (const behind of early) {
        await site.stop(behind)
        await checkVerdictsOfFault(site)
        await stopAll(site, 'SIGKILL')
      }
      await startAll(site, [old, ...early])
      await checkStaysOut(site, old)
      const rest = site.members.filter((machine) => !site.isOn(machine))
      await startAll(site, rest)
      await checkStaysOut(site, old)
      await site.stop(old)
    },
  },

  'change an address': {
    async play(site, random) {
      const machine = pick(random, site.members)
      const [old, address] = [machine.address, site.newAddress()]
      await site.stop(machine, 'SIGTERM')
      site.network.setAddress(machine.name, (machine.address = address))
      site.commands.push(`# ${machine.name} now has the address ${address}`)
      expect((await site.start(machine)).stderr).toContain(`put ${address} in advertise.http`)
      await site.stop(machine, 'SIGTERM')
      site.sh(machine, `sed -i '/^advertise:/,/^$/s/${old}:/${address}:/' ${site.fileOf(machine)}`)
      await site.start(machine)
      if (site.members.length === 1) await untilRuns(site, ['login', '--url', `https://${address}:6270`])
    },
  },

  'fill disks': {
    async play(site, random) {
      const full = new Set([pick(random, site.members), pick(random, site.members)])
      const repairs = [...full].map((machine) => site.fillDisk(machine, random.below(2) === 0))
      await checkVerdictsOfFault(site)
      for (const repair of repairs) repair()
      // A node stops if its disk fills up during a write to its log.
      const recover = async (machine: Machine) => {
        const isDecided = async () => !site.isOn(machine) || (await site.client.put(machine.address))
        await waitFor(`a write through ${machine.id}`, isDecided, 120_000, 500)
        if (site.isOn(machine)) return
        expect(site.errorsOf(machine)).toContain('free disk space or replace the disk, then restart the node')
        await site.start(machine)
      }
      await Promise.all([...full].map(recover))
    },
  },

  // The operator may name the file of the previous rotation, or lose the connection.
  rotate: {
    async play(site, random) {
      const flags = site.leaked.has(site.secretFile) || random.below(2) === 0 ? ['--new-ca'] : []
      let file = flags.length > 0 && random.below(2) === 0 ? site.secretFile : site.newFile('secret')
      if (random.below(3) === 0) await site.interrupt(['secret', 'rotate', file, ...flags], 500 + random.below(2500))
      const spare = site.newFile('secret')
      const { code, stderr } = await site.try(['secret', 'rotate', file, ...flags])
      if (code !== 0) {
        expect(stderr).toMatch(/a file that does not exist yet|rotate to a new one/)
        await site.run(['secret', 'rotate', (file = spare), ...flags])
      }
      expect(site.leaked.has(file), 'a former member knows the secret after a rotation').toBe(false)
      site.secretFile = file
    },
  },

  'back up': {
    async play(site, random) {
      const file = site.newFile('backup')
      const writes = structuredClone(site.client.acknowledged)
      if (random.below(3) === 0) await site.interrupt(['snapshot', 'save', file], 300 + random.below(1200))
      await site.run(['snapshot', 'save', file, '--force'])
      site.backups.push({ file, secretFile: site.secretFile, writes })
    },
  },

  restore: {
    isPossible: ({ backups }) => backups.length > 0,
    async play(site, random) {
      const { file, secretFile, writes } = pick(random, site.backups)
      const first = pick(random, site.members)
      const others = site.members.filter((machine) => machine !== first)
      await stopAll(site, 'SIGTERM')
      const args = [
        'snapshot',
        'restore',
        file,
        '--config',
        site.fileOf(first),
        '--replace',
        '--secret-file',
        secretFile,
      ]
      if (random.below(2) === 0) await site.interrupt(args, 300 + random.below(2000), first.name)
      const { stderr } = await site.run(args, first.name)
      site.client.acknowledged = structuredClone(writes)
      site.secretFile = secretFile
      await site.start(first)
      const signIn = /key print \| .* connect (\S+) --force/.exec(stderr)?.[1]
      if (signIn !== undefined) {
        const keyFile = site.newFile('key')
        writeFileSync(keyFile, (await site.run(['key', 'print'])).stdout)
        await site.run(['connect', signIn, '--force', '--no-clients', '--key-file', keyFile])
      }
      site.members = [first]
      if (others.length === 0) return
      const link = await newLink(site, '--uses', String(others.length))
      for (const machine of others) {
        await site.launch(machine, ['join', link, site.dirOf(machine), '--replace'])
        await admit(site, machine)
      }
    },
  },

  leave: {
    isPossible: ({ members }) => members.length > 1,
    async play(site, random) {
      const machine = pick(random, site.members)
      const { code, stderr } = await site.try(['node', 'leave', machine.id, '--yes'])
      if (code !== 0) {
        expect(stderr).toContain('it is the only voter')
        await site.run(['raft', 'promote', /raft promote (\S+)/.exec(stderr)[1]])
        await site.run(['node', 'leave', machine.id, '--yes'])
      }
      await site.stop(machine, 'SIGTERM')
      site.retire(machine)
    },
  },
}

/** An interrupted `create` or `join` is run again. If it had done its work, it advises starting the node. */
async function launchDespiteInterruption(site: Site, random: Random, machine: Machine, args: string[]): Promise<void> {
  const isInterrupted = random.below(2) === 0
  if (isInterrupted) await site.interrupt(args, 300 + random.below(3000), machine.name)
  const { code, stderr } = await site.launch(machine, args)
  if (code === null) return
  expect([isInterrupted, stderr]).toEqual([true, expect.stringContaining('start --config')])
  expect((await site.start(machine)).code).toBeNull()
}

async function admit(site: Site, machine: Machine): Promise<void> {
  expect(site.isOn(machine), `${machine.name} has joined`).toBe(true)
  const { node } = await waitFor(machine.name, () => site.client.send(machine.address, 'GET', '/v1/status'), 120_000)
  machine.id = node
  site.members.push(machine)
}

/** A node that has just died counts as alive for a few seconds, and the error says to try again. */
async function newLink(site: Site, ...flags: string[]): Promise<string> {
  const { stdout } = await untilRuns(site, ['token', 'create', '--json', ...flags])
  return JSON.parse(stdout).link
}

function untilRuns(site: Site, args: string[]) {
  const succeeds = async () => {
    const result = await site.try(args)
    return result.code === 0 && result
  }
  return waitFor(`"${args.join(' ')}"`, succeeds, 120_000, 2000)
}

const stopAll = (site: Site, signal: NodeJS.Signals) =>
  Promise.all(site.members.filter(site.isOn).map((machine) => site.stop(machine, signal)))

const startAll = (site: Site, machines: readonly Machine[]) => Promise.all(machines.map((each) => site.start(each)))
