/** What root gets on a machine with the service's files, which a temporary folder stands for. */
import type * as Fs from 'node:fs'
import { mkdirSync, rmSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import { rootCertificates } from 'node:tls'
import { afterEach, beforeEach, expect, it, vi } from 'vitest'
import { firstStepOfService } from '../../src/cli/commands/install/install.ts'
import { recordLeft } from '../../src/cli/left-record.ts'
import { withMachineLogin } from '../../src/cli/machine-login.ts'
import { keyFields, SavedLogins } from '../../src/cli/saved-logins.ts'

const machine = await vi.hoisted(async () => {
  const { tmpdir: temporary } = await import('node:os')
  return `${temporary()}/quorate-service-machine-${process.pid}`
})
vi.mock('../../src/cli/offline/stopped-node.ts', async (original) => ({
  ...(await original()),
  serviceFile: `${machine}/cluster.yaml`,
  servicePlace: { dataDir: machine },
}))
vi.mock('node:fs', async (original) => {
  const fs = await original<typeof Fs>()
  return { ...fs, existsSync: (file: string) => file === '/etc/quorate-admin/key' || fs.existsSync(file) }
})
vi.mock('node:fs/promises', async (original) => {
  const fs = await original<typeof Fs.promises>()
  return { ...fs, readFile: async (file, how) => (file === '/etc/quorate-admin/key' ? 'key' : fs.readFile(file, how)) }
})

vi.mock('../../src/cli/sign-in-destination.ts', async (original) => ({
  ...(await original()),
  answers: async (_terminal, { urls }) => urls.includes('https://10.0.0.6:6270'),
}))

const [nodeCa, otherCa] = rootCertificates
const own = 'https://10.0.0.4:6270'
beforeEach(() => {
  mkdirSync(machine)
  writeFileSync(path.join(machine, 'node.pem'), nodeCa)
  const tls = { certFile: path.join(machine, 'node.pem'), keyFile: path.join(machine, 'node.key') }
  writeFileSync(path.join(machine, 'cluster.yaml'), JSON.stringify({ listen: { http: '10.0.0.4:6270' }, tls }))
  vi.spyOn(process, 'geteuid').mockReturnValue(0)
})
afterEach(() => {
  vi.restoreAllMocks()
  rmSync(machine, { recursive: true })
})

const terminal = { env: { HOME: machine }, self: 'quorate' }

it.each([
  ['lacks the CA of its only node', [own], otherCa, 'key'],
  ['has that CA', [own], nodeCa, undefined],
  ['has that CA among others', [own], `${otherCa}\n${nodeCa}`, undefined],
  ['lacks the CA of several nodes', ['https://10.0.0.5:6270', own], otherCa, 'key'],
  ['works on another node', [own, 'https://10.0.0.6:6270'], otherCa, undefined],
  ['is for another cluster', ['https://10.0.0.5:6270'], otherCa, undefined],
])("chooses between the machine's key and a login of root that %s", async (_, urls, ca, key) => {
  const store = SavedLogins.require(terminal.env)
  const login = { urls, members: [], principal: 'key:admin', isDefault: true, ...keyFields('first') }
  await store.update(urls[0], () => ({ ...login, ...store.saveCa(ca) }))
  expect((await withMachineLogin(terminal, undefined)).machineLogin?.key).toBe(key)
})

it("suggests commands with sudo after one that has used the machine's key", async () => {
  expect((await withMachineLogin(terminal, undefined)).self).toBe('sudo quorate')
})

it('install advises a join, and no start, for a node that has left', () => {
  expect(firstStepOfService('quorate')).toContain('"sudo quorate start --service"')
  recordLeft(machine, true)
  expect(firstStepOfService('quorate')).toContain('"sudo quorate join LINK --replace --service"')
})
