/** A cluster that `create` and `join` of a release have set up starts with this build, from that release's files. */
import { X509Certificate } from 'node:crypto'
import { existsSync, mkdirSync, readdirSync, writeFileSync } from 'node:fs'
import { request } from 'node:https'
import path from 'node:path'
import { json } from 'node:stream/consumers'
import { describe, expect, it, onTestFinished } from 'vitest'
import { Checkout } from '../../../scripts/lib/released/checkout.ts'
import { frozenMachines } from '../../fixtures/releases/level-10.ts'
import { frozenMachineKey, readLevel11 } from '../../fixtures/releases/level-11.ts'
import { releasedCluster } from '../../fixtures/releases/read.ts'
import { waitFor } from '../../wait.ts'
import { CreatedCluster } from '../created-cluster.ts'

/** Writes the files to a new place, with free ports. The nodes' clocks go on from when the files were written. */
async function unpack(frozen) {
  const shift = `const now = Date.now; Date.now = () => now() + ${frozen.time + 60_000 - Date.now()}`
  const cluster = new CreatedCluster(() => ({
    env: { NODE_OPTIONS: `--import=data:text/javascript,${encodeURIComponent(shift)}` },
  }))
  onTestFinished(() => cluster.close())
  const ports = new Map<string, string>()
  for (const machine of frozenMachines)
    for (const at of [0, 1, 2]) ports.set(`:${frozen.ports[machine] + at}`, `:${(await cluster.portOf(machine)) + at}`)
  const moved = (text: string) =>
    text.replaceAll(frozen.root, cluster.root).replaceAll(/:\d{4,5}\b/g, (port) => ports.get(port) ?? port)
  for (const [name, hex] of Object.entries<string>(frozen.files)) {
    const [file, bytes] = [path.join(cluster.root, name), Buffer.from(hex, 'hex')]
    mkdirSync(path.dirname(file), { recursive: true })
    writeFileSync(file, /(?:cluster|logins)\.(?:yaml|json)$/.test(name) ? moved(bytes.toString()) : bytes, {
      mode: 0o600,
    })
  }
  return { cluster, link: moved(frozen.link) }
}

async function expectLevel11(api, { usedSecrets }) {
  const machineKey = await api('/whoami', 'GET', frozenMachineKey('n1'))
  expect(machineKey).toMatchObject({ principal: 'key:quorate:root@n1', roles: ['admin'] })
  expect((await api('/secret')).earlierSecretIds).toEqual(usedSecrets)
}

/** For 0.10.0 and later. */
export function describeReleasedCluster({ commit, version, featureLevel }): void {
  describe(`a cluster from "create" of ${version}`, () => {
    it('keeps its members, its CA, a link and a backup', async () => {
      const frozen = releasedCluster(commit)
      const { cluster, link } = await unpack(frozen)
      const backup = readdirSync(cluster.at('a', 'backups')).find((name) => name.endsWith('.snapshot'))
      const restore = [
        'snapshot',
        'restore',
        cluster.at('a', 'backups', backup),
        '--data-dir',
        cluster.at('x'),
        '--node-id',
        'n1',
      ]
      expect(await cluster.run(restore, 'x')).toMatchObject({ code: 0 })

      await Promise.all(frozenMachines.map((machine) => cluster.start(machine)))
      const [{ token: key }] = JSON.parse(cluster.read('a', '../.config/quorate/logins.json')).logins
      const port = await cluster.portOf('a')
      // TLS checks dates by the real clock, for which these certificates will expire one day.
      const api = (route: string, method = 'GET', bearer = key) =>
        new Promise((resolve, reject) => {
          const options = { method, rejectUnauthorized: false, headers: { authorization: `Bearer ${bearer}` } }
          request(`https://127.0.0.1:${port}/v1${route}`, options, (response) => resolve(json(response)))
            .on('error', reject)
            .end()
        })
      await waitFor('the key', async () => (await api('/kv/kept')).value === 1, 90_000)
      expect(await api('/raft')).toMatchObject({ voters: ['n1', 'n2', 'n4'], learners: ['n3'] })
      expect((await api('/members')).members.find(({ id }) => id === 'n3').downSince).toBeLessThan(frozen.time)
      expect((await api('/nodes/n9', 'DELETE')).error.message).toContain('an operator removed it')
      if (featureLevel >= 11) await expectLevel11(api, frozen.level11)

      const certificate = cluster.at('e', 'data/tls/node.pem')
      void cluster.join('e', link).catch(() => undefined)
      await waitFor(
        'the certificate of the new machine',
        () => existsSync(certificate) && cluster.read('e', 'data/tls/node.pem'),
        90_000,
      )
      const [, ca] = cluster.read('a', 'data/tls/node.pem').split(/(?=-----BEGIN CERTIFICATE)/)
      expect(
        new X509Certificate(cluster.read('e', 'data/tls/node.pem')).verify(new X509Certificate(ca).publicKey),
      ).toBe(true)
    })

    if (featureLevel < 11) return

    it('has directory ids, used secrets and used join tokens that this build reads', async () => {
      const frozen = releasedCluster(commit)
      const { cluster } = await unpack(frozen)
      const found = await readLevel11(new Checkout(), cluster.at('a', 'data'))
      expect(found).toEqual(frozen.level11)
      expect(found.directories.map(([node]) => node)).toEqual(['n1', 'n2', 'n3', 'n4'])
      expect(found.directories[0]).toEqual(['n1', found.directory])
      expect(found.usedSecrets).toHaveLength(2)
      expect(found.tokenUses).not.toEqual([])
    })
  })
}
