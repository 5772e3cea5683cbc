/** Machines from `create` and `join` whose addresses change, or are not their own. */
import { readFileSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import { waitFor } from '../../wait.ts'
import { CreatedCluster } from '../created-cluster.ts'
import { hasNamespaces, MachineNetwork } from '../machine-network.ts'

/** Only a command reaches these machines. Each takes CPU from their nodes, so it is repeated once a second. */
const until = <Value>(what: string | (() => string), probe: () => Value) => waitFor(what, probe, 90_000, 1000)

describe.runIf(hasNamespaces)('a machine', () => {
  let network: MachineNetwork
  let cluster: CreatedCluster
  beforeEach(() => {
    network = new MachineNetwork()
    cluster = new CreatedCluster((machine) => ({ via: network.via(machine) }))
  })
  afterEach(async () => {
    await cluster.close()
    network.close()
  })

  const create = (...flags: string[]) => cluster.launch('a', ['create', cluster.at('a'), ...flags])
  const verdict = async (...flags: string[]) => {
    const { stdout } = await cluster.run(['status', '--json', ...flags])
    return stdout === '' ? null : JSON.parse(stdout).verdict
  }
  const untilVerdict = async (state: string, ...flags: string[]) => {
    let last
    const isReached = async () => (last = await verdict(...flags))?.state === state
    await until(() => `${state}: ${JSON.stringify(last)}`, isReached)
    return last
  }
  const replaceInFile = (machine: string, old: string, text: string) =>
    writeFileSync(cluster.at(machine, 'cluster.yaml'), cluster.read(machine, 'cluster.yaml').replaceAll(old, text))

  it('that is the only node says that it has lost its address, and its advice works', async () => {
    await network.add('a', '192.0.2.1')
    await create()
    await cluster.stop('a', 'SIGTERM')
    network.setAddress('a', '192.0.2.9')

    const { stderr } = await cluster.start('a')
    expect(stderr).toContain('warning: n1 advertises 192.0.2.1, but its machine no longer has that address')
    expect(stderr).toContain('put 192.0.2.9 in advertise.http, advertise.peer, advertise.raft')
    expect((await cluster.run(['status'])).stderr).toContain('login --url')
    const { problems } = await until('a verdict on loopback', async () => {
      const { token } = JSON.parse(readFileSync(loginsFile(), 'utf8')).logins[0]
      const env = { QUORATE_API_KEY: token, QUORATE_CA_FILE: cluster.at('a', 'data/tls/node.pem') }
      const { stdout } = await cluster.run(['status', '--json', '--url', 'https://127.0.0.1:6270'], 'a', env)
      return stdout !== '' && JSON.parse(stdout).verdict.state === 'degraded' && JSON.parse(stdout).verdict
    })
    expect(problems).toMatchObject([{ subject: 'n1', advice: expect.stringContaining('advertise.http') }])

    await cluster.stop('a', 'SIGTERM')
    replaceInFile('a', '192.0.2.1:', '192.0.2.9:')
    expect((await cluster.start('a')).stderr).not.toContain('no longer has')
    const login = () => cluster.run(['login', '--url', 'https://192.0.2.9:6270'])
    await until('the login', async () => (await login()).stderr.includes('signed in as key:admin'))
    expect((await untilVerdict('healthy')).problems).toEqual([])
    expect(JSON.parse(readFileSync(loginsFile(), 'utf8')).logins).toMatchObject([{ urls: ['https://192.0.2.9:6270'] }])

    // The new address is watched too, and so is a running node's.
    await cluster.run(['login', '--url', 'https://127.0.0.1:6270'])
    network.setAddress('a', '192.0.2.10')
    expect((await untilVerdict('degraded', '--url', 'https://127.0.0.1:6270')).problems[0].message).toContain('2.9')
    network.setAddress('a', '192.0.2.9')
    await untilVerdict('healthy')
  })

  const loginsFile = () => path.join(cluster.root, 'a/.config/quorate/logins.json')

  it('that is one member of three is named by the others, and returns at its new address', async () => {
    for (const [at, machine] of ['a', 'b', 'c'].entries()) await network.add(machine, `192.0.2.${at + 1}`)
    const [link] = /quorate:\/\/\S+/.exec((await create()).stdout)
    for (const machine of ['b', 'c']) await cluster.launch(machine, ['join', link, cluster.at(machine)])
    await until('three voters', async () => (await cluster.json('raft', 'status')).voters.length === 3)
    await cluster.stop('a', 'SIGTERM')
    network.setAddress('a', '192.0.2.9')
    await cluster.start('a')
    await until('the verdict of another node', async () => {
      const { state, problems = [] } = (await verdict('--url', 'https://192.0.2.2:6270')) ?? {}
      return state === 'degraded' && problems.some(({ message }) => message.startsWith('n1 advertises 192.0.2.1'))
    })

    await cluster.stop('a', 'SIGTERM')
    replaceInFile('a', '192.0.2.1:', '192.0.2.9:')
    await cluster.start('a')
    // The login finds another member, and learns the new address there.
    await untilVerdict('healthy')
    await untilVerdict('healthy', '--url', 'https://192.0.2.9:6270')
    await cluster.stop('b')
    // n1 and n3 are a majority.
    await expect
      .poll(() => cluster.run(['kv', 'put', 'a', '1']), { timeout: 90_000, interval: 1000 })
      .toMatchObject({ code: 0 })
  })

  it('that advertises a private address is told from where it connects, and votes after it follows the advice', async () => {
    for (const [at, machine] of ['a', 'b', 'c'].entries()) await network.add(machine, `192.0.2.${at + 1}`)
    const [link] = /quorate:\/\/\S+/.exec((await create()).stdout)
    await cluster.launch('b', ['join', link, cluster.at('b')])
    // As behind NAT, the others have no route to the address that it advertises.
    network.sh('c', 'ip addr add 198.51.100.3/32 dev lo')
    const { stderr } = await cluster.launch('c', ['join', link, cluster.at('c'), '--host', '198.51.100.3'])
    expect(stderr).toContain('"join" needs --host 192.0.2.3')
    expect(stderr).not.toContain('has enough machines')
    const { advice } = await until('the warning', async () =>
      (await verdict())?.problems.find((each) => each.subject === 'n3' && each.advice.includes('--host')),
    )
    const steps = /put (\S+) in advertise.http, advertise.peer and advertise.raft/
    expect([stderr, advice].map((text) => steps.exec(text)[1])).toEqual(['192.0.2.3', '192.0.2.3'])

    await cluster.stop('c', 'SIGTERM')
    replaceInFile('c', '198.51.100.3:', `${steps.exec(advice)[1]}:`)
    await cluster.start('c')
    // n3 answers at its new address once it has renewed its certificate. Its own verdict needs no gossip about that.
    const atNewAddress = ['--url', 'https://192.0.2.3:6270']
    const isRedundant = async () => {
      // The login learns the new address from another member.
      await cluster.run(['status'])
      return (await cluster.run(['status', '--tolerates', '1', ...atNewAddress])).code === 0
    }
    await until('redundancy', isRedundant)
    expect((await verdict(...atNewAddress)).problems).toEqual([])
  })

  it('behind NAT gets no warning', async () => {
    await network.add('a', '192.0.2.1')
    await create('--host', '198.51.100.7')
    await cluster.stop('a', 'SIGTERM')
    network.setAddress('a', '192.0.2.9')
    expect((await cluster.start('a')).stderr).not.toContain('advertises')
    const url = ['--url', 'https://127.0.0.1:6270']
    await until('the login', async () => (await cluster.run(['login', ...url])).code === 0)
    expect((await untilVerdict('healthy', ...url)).problems).toEqual([])
  })

  it('whose name has only an IPv6 address is reachable at that name', async () => {
    await network.add('a', '2001:db8::1')
    const hosts = path.join(cluster.root, 'hosts')
    writeFileSync(hosts, '127.0.0.1 localhost\n2001:db8::1 six.test\n')
    network.sh('a', `mount --bind ${hosts} /etc/hosts`)
    await create('--host', 'six.test')
    expect((await untilVerdict('healthy', '--url', 'https://six.test:6270')).problems).toEqual([])
  })
})
