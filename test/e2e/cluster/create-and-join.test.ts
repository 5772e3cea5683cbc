/** One cluster from `quorate create`, through the life of its machines. */
import { X509Certificate } from 'node:crypto'
import { once } from 'node:events'
import { cpSync, existsSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { connect, createServer } from 'node:net'
import path from 'node:path'
import { afterAll, expect, it } from 'vitest'
import { parse, stringify } from 'yaml'
import { waitFor } from '../../wait.ts'
import { spawnCli } from '../built-cli.ts'
import { CreatedCluster } from '../created-cluster.ts'

const cluster = new CreatedCluster()
afterAll(() => cluster.close())

const until = (what: string, isDone: () => unknown) => waitFor(what, isDone, 90_000, 500)
const newLink = async (...flags: string[]) => (await cluster.json('token', 'create', ...flags)).link
const fileOf = (machine: string) => parse(cluster.read(machine, 'cluster.yaml'))
const leafOf = (machine: string) => new X509Certificate(cluster.read(machine, 'data/tls/node.pem'))
const allVote = () => cluster.until('/raft', ({ voters }) => voters.join(' ') === 'n1 n2 n3')
const usesOf = async (link: string) =>
  (await cluster.until('/tokens', Boolean)).tokens.find(({ id }) => link.includes(id)).usedBy
const deathOf = (node: string, machine = 'a') =>
  cluster.until(
    '/members',
    ({ members }) => members.some(({ id, status }) => id === node && status === 'dead'),
    machine,
  )

async function linkToReplace(node: string, machine = 'a'): Promise<string> {
  await deathOf(node, machine)
  // The leader may learn of the death later than the node that was asked.
  return until('the link', () => newLink('--replace', node).catch(() => null))
}

it('machines create a cluster, join it, are replaced, and get a new CA', { timeout: 600_000 }, async () => {
  await expectThreeVoters()
  await expectEndedLinksRefused()
  await expectAdviceAfterMixUps()
  await expectRepeatAfterLostResponse()
  await expectFlagsOfRepeatedJoin()
  await expectCaKeyHidden()
  await expectReturnOfFirstMachine()
  await expectReplacementRevokesLink()
  await expectNoSecondCluster()
  await expectJoinFromOwnCluster()
  await expectRunningNodeUntouched()
  await expectNewCa()
  await expectOldLoginTold()
  await expectWaitingRotation()
  await expectOutdatedFileIgnored()
  await expectDeadVoterNotCounted()
  await expectJoinDespiteSharedAddress()
})

/** Three commands make three equal, secure voters, and the link admits no fourth. */
async function expectThreeVoters() {
  const { link, stderr } = await cluster.create('a', '--aliases', 'mcp.example.org', '--allow-path', '/srv/shared')
  expect(stderr).toContain('add 2 more machines')
  const joined = await Promise.all([cluster.join('b', link, '--label', 'zone=eu'), cluster.join('c', link)])
  expect(joined.map(({ code }) => code)).toEqual([null, null])
  await allVote()
  // This also tells the login of the new members.
  expect((await cluster.json('raft', 'status')).voters).toEqual(['n1', 'n2', 'n3'])
  for (const machine of ['b', 'c']) {
    const { auth, registry, http, cluster: section } = fileOf(machine)
    expect({ auth, registry, http }).toEqual({
      auth: fileOf('a').auth,
      registry: fileOf('a').registry,
      http: fileOf('a').http,
    })
    expect(Object.keys(section)).toEqual(['name', 'join'])
    expect(leafOf(machine).checkHost('mcp.example.org')).toBe('mcp.example.org')
    const url = `https://127.0.0.1:${await cluster.portOf(machine)}`
    expect(await cluster.json('status', '--url', url)).toMatchObject({ node: fileOf(machine).node.id })
  }
  expect(fileOf('a').node.privatePaths).toEqual([
    cluster.at('a', 'secret'),
    path.join(cluster.root, 'a/.config/quorate'),
  ])
  expect(fileOf('b').node.labels).toEqual({ zone: 'eu' })
  expect((await cluster.json('status')).warnings).toEqual([])
  expect(await cluster.join('d', link)).toMatchObject({
    code: 6,
    stderr: expect.stringContaining('has no uses left'),
  })
  expect(readdirSync(cluster.at('d'), { recursive: true })).toEqual(['data', 'data/joining.key'])
}

/** A link admits nobody after it was revoked or has expired, and none is spent by a refused id. */
async function expectEndedLinksRefused() {
  const [revoked, expiring, usable] = [await newLink(), await newLink('--expires', '1s'), await newLink()]
  await cluster.json('token', 'revoke', revoked.split('.').at(-2))
  expect((await cluster.join('d', revoked)).stderr).toContain('was revoked')
  await cluster.until('/tokens', ({ tokens }) => tokens.some(({ status }) => status === 'expired'))
  expect((await cluster.join('d', expiring)).stderr).toContain('has expired')
  expect((await cluster.join('d', usable, '--node-id', 'n2')).stderr).toContain('a live node already has the id n2')
  expect(await usesOf(usable)).toEqual([])
}

/** Names the right port, file or command after a mix-up. */
async function expectAdviceAfterMixUps() {
  const port = await cluster.portOf('a')
  const token = path.join(cluster.root, 'join.token')
  await cluster.json('token', 'create', '--out', token)
  const own = await cluster.portOf('x')
  const listen = ['http', 'peer', 'raft'].flatMap((name, at) => [`--listen-${name}`, `127.0.0.1:${own + at}`])
  const wrong = await cluster.run(['start', '--join', `127.0.0.1:${port}`, '--token-file', token, ...listen], 'x')
  expect(wrong).toMatchObject({ code: 2, stderr: expect.stringContaining('this is the port for clients') })
  for (const scheme of ['https', 'http'])
    expect((await cluster.run(['status', '--url', `${scheme}://127.0.0.1:${port + 1}`])).stderr).toContain(
      'a port for other nodes',
    )
  expect((await cluster.run(['start'])).stderr).toContain('node/cluster.yaml')
  expect((await cluster.run(['join'])).stderr).toContain('token create" prints another')
}

/** A join whose response is lost is repeated without another use of the link. */
async function expectRepeatAfterLostResponse() {
  const link = await newLink()
  const [, address] = /^quorate:\/\/([^,/]+)/.exec(link)
  // It passes on the TLS handshake and the request, and holds back what the member sends once it has admitted the machine.
  const sockets = []
  const proxy = createServer((client) => {
    const member = connect(Number(address.split(':')[1]), '127.0.0.1')
    let flights = 0
    client.on('data', (data) => ((flights += 1), member.write(data)))
    member.on('data', (data) => flights < 2 && client.write(data))
    for (const socket of [client, member]) sockets.push(socket.on('error', () => undefined))
  })
  await once(proxy.listen(0, '127.0.0.1'), 'listening')
  const viaProxy = link.replace(/\/\/[^/]+/, `//127.0.0.1:${proxy.address().port}`)
  const first = spawnCli(['join', viaProxy, cluster.at('d'), '--port', String(await cluster.portOf('d'))], {
    stdio: 'ignore',
  })
  try {
    await until('its admission', async () => (await usesOf(link)).length > 0)
  } finally {
    first.kill('SIGKILL')
    await once(first, 'exit')
    for (const socket of sockets) socket.destroy()
    proxy.close()
  }
  expect(existsSync(cluster.at('d', 'cluster.yaml'))).toBe(false)
  const port = String(await cluster.portOf('d'))
  const { stderr } = await cluster.launch('d', ['join', '-', cluster.at('d'), '--port', port, '--no-vote'], `${link}\n`)
  expect(stderr).toContain('node n4 is ready')
  expect(stderr).not.toContain('"level":"info"')
  expect(stderr).not.toContain('once they vote')
  expect(JSON.stringify(await cluster.json('node', 'logs', 'n4'))).toContain('"level":"info"')
  expect([await usesOf(link), fileOf('d').node.voter]).toEqual([['n4'], false])
  await cluster.stop('d')
  expect((await cluster.join('d', link)).stderr).toContain('has already joined as n4')
}

/** A repeated join refuses flags that the node's file contradicts, and accepts the others. */
async function expectFlagsOfRepeatedJoin() {
  const link = await newLink()
  // The node's file would be invalid, and that would stop every later attempt.
  expect(await cluster.join('h', link, '--label', 'zone=')).toMatchObject({ code: 2 })
  expect(await usesOf(link)).toEqual([])
  await cluster.join('h', link, '--label', 'zone=eu', '--node-id', 'spare')
  await cluster.stop('h')
  const cases: [string[], string][] = [
    [['--no-vote'], 'set node.voter: false in'],
    [['--label', 'zone=us'], 'set node.labels.zone: "us" in'],
    [['--node-id', 'other'], 'a new link and --replace'],
    [['--host', '127.0.0.2'], 'a new link and --replace'],
  ]
  for (const [flags, advice] of cases)
    expect(await cluster.join('h', link, ...flags)).toMatchObject({
      code: 2,
      stderr: expect.stringContaining(advice),
    })
  expect((await cluster.join('h', link, '--label', 'zone=eu')).stderr).toContain('node spare is ready')
  await cluster.json('node', 'remove', 'spare', '--force')
  await cluster.stop('h')
}

/** No file, log or response shows the CA's key. */
async function expectCaKeyHidden() {
  const snapshot = path.join(cluster.root, 'backup.snap')
  await cluster.json('snapshot', 'save', snapshot)
  const texts = [(await cluster.run(['export'])).stdout, readFileSync(snapshot, 'latin1')]
  for (const name of readdirSync(cluster.at('a'), { recursive: true, withFileTypes: true }))
    if (name.isFile() && name.name !== 'node.pem')
      texts.push(readFileSync(path.join(name.parentPath, name.name), 'latin1'))
  expect(texts.filter((text) => text.includes('PRIVATE KEY'))).toEqual([])
  expect(cluster.read('a', 'data/tls/node.pem').match(/BEGIN PRIVATE KEY/g)).toHaveLength(1)
}

/** The first machine forms no second cluster on an empty disk, and returns with a link from another member. */
async function expectReturnOfFirstMachine() {
  await cluster.stop('a')
  rmSync(cluster.at('a', 'data'), { recursive: true })
  expect(await cluster.start('a')).toMatchObject({
    code: 2,
    stderr: expect.stringContaining('token create --replace n1'),
  })
  expect((await cluster.create('a')).stderr).toContain('this machine already has a node')
  // The login has learned the other nodes.
  const link = await linkToReplace('n1', 'b')
  expect((await cluster.join('a', link)).stderr).toContain('node n1 is ready')
  await allVote()
}

/** A machine is replaced while its own link is still valid, and that link admits no other machine. */
async function expectReplacementRevokesLink() {
  const used = (await cluster.json('token', 'list')).tokens.find(({ usedBy }) => usedBy.includes('n4'))
  expect(used.status).toBe('used-up')
  await cluster.stop('d')
  await deathOf('n4')
  const advice = await until('its replacement', async () => {
    const { code, stderr } = await cluster.run(['node', 'replace', 'n4'])
    return code === 0 && stderr
  })
  expect(advice).toContain('token create --replace n4')
  const link = await newLink('--replace', 'n4')
  expect((await cluster.json('token', 'list')).tokens.find(({ id }) => id === used.id).status).toBe('revoked')
  expect((await cluster.join('d', link, '--replace')).stderr).toContain('node n4 is ready')
}

/** `create` makes no second cluster inside a node's directory, and keeps a login that it replaces. */
async function expectNoSecondCluster() {
  await cluster.create('f')
  await cluster.stop('f')
  const flags = ['--host', '127.0.0.1', '--port', String(await cluster.portOf('f'))]
  const inside = await cluster.launch('f/node', ['create', ...flags])
  expect(inside).toMatchObject({ code: 2, stderr: expect.stringContaining('this machine already has a node') })
  const logins = readFileSync(path.join(cluster.root, 'f/.config/quorate/logins.json'), 'utf8')
  const { stderr } = await cluster.launch('f', ['create', 'other', ...flags])
  await cluster.stop('f')
  const [, copy] = /if you still need it, it is in (\S+)/.exec(stderr)
  expect([readFileSync(copy, 'utf8'), statSync(copy).mode & 0o777]).toEqual([logins, 0o600])
}

/** A machine that has created a cluster of its own joins with --replace, and its admin gets no access. */
async function expectJoinFromOwnCluster() {
  await cluster.create('e')
  await cluster.stop('e', 'SIGTERM')
  const [link, { auth }] = [await newLink(), fileOf('e')]
  expect((await cluster.join('e', link)).stderr).toContain('add --replace')
  expect((await cluster.join('e', link, '--replace', '--no-vote')).stderr).toContain('node n5 is ready')
  expect(fileOf('e').auth).toEqual(fileOf('a').auth)
  const aside = readdirSync(cluster.at('e', 'data')).find((name) => name.startsWith('before-join-'))
  expect(readdirSync(cluster.at('e', 'data', aside))).toEqual(expect.arrayContaining(['raft', 'cluster.json']))
  expect(parse(cluster.read('e', `cluster.yaml.${aside}`)).auth).toEqual(auth)
}

/** `join --replace` moves no data of a running node, even if it gets other ports. */
async function expectRunningNodeUntouched() {
  const args = ['join', await newLink(), cluster.at('e'), '--replace', '--port', String(await cluster.portOf('x'))]
  const before = readdirSync(cluster.at('e', 'data')).filter((name) => name.startsWith('before-'))
  expect(await cluster.launch('x', args)).toMatchObject({
    code: 1,
    stderr: expect.stringContaining('a running node'),
  })
  expect(readdirSync(cluster.at('e', 'data')).filter((name) => name.startsWith('before-'))).toEqual(before)
}

/** A new CA reaches every node and the login, and the old login is refused. */
async function expectNewCa() {
  const [before, machines] = [leafOf('a').issuer, ['a', 'b', 'c', 'd', 'e']]
  cpSync(path.join(cluster.root, 'a/.config'), path.join(cluster.root, 'old/.config'), { recursive: true })
  const { code, stderr } = await cluster.run(['secret', 'rotate', 'new-secret', '--new-ca'])
  expect({ code, stderr }).toMatchObject({ code: 0, stderr: expect.stringContaining('quorate connect https://') })
  await until('new certificates', () => machines.every((machine) => leafOf(machine).issuer !== before))
  for (const machine of machines) {
    const url = `https://127.0.0.1:${await cluster.portOf(machine)}`
    await until(`${machine} to serve it`, async () => (await cluster.run(['whoami', '--url', url])).code === 0)
  }
  expect((await cluster.run(['whoami'], 'old')).stderr).toContain('if the cluster has a new CA')
}

/** An old login hears of the new CA although its last node is down. */
async function expectOldLoginTold() {
  await cluster.stop('e')
  const urls = await Promise.all(['a', 'e'].map(async (each) => `https://127.0.0.1:${await cluster.portOf(each)}`))
  expect((await cluster.run(['whoami', '--url', urls.join()], 'old')).stderr).toContain('if the cluster has a new CA')
}

/** A rotation that waits says that the CA is not replaced, and a removal leads to a link. */
async function expectWaitingRotation() {
  const waiting = await cluster.run(['secret', 'rotate', 'third-secret', '--new-ca', '--wait-ms', '0'])
  expect(waiting).toMatchObject({ code: 1, stderr: expect.stringContaining('the CA is not replaced yet') })
  const { stderr } = await cluster.run(['node', 'remove', 'n5', '--force'])
  expect(stderr).toMatch(/to replace it: [^;]*token create/)
}

/** `join --replace` ignores an outdated secret in the file that it keeps, and says that it gives up an address. */
async function expectOutdatedFileIgnored() {
  await cluster.until('/secret', ({ nextSecretId }) => nextSecretId === null)
  await cluster.stop('d')
  const file = fileOf('d')
  file.cluster.secretFile = cluster.at('a', 'secret')
  writeFileSync(cluster.at('d', 'cluster.yaml'), stringify(file).replaceAll('127.0.0.1:', '127.0.0.2:'))
  const { stderr } = await cluster.join('d', await linkToReplace('n4'), '--replace')
  expect(stderr).toContain('instead of 127.0.0.2; to keep the earlier one, "join" needs --host 127.0.0.2')
  expect(stderr).toContain('node n4 is ready')
}

/** `join` does not count a voter that is down when it says what the cluster survives. */
async function expectDeadVoterNotCounted() {
  await cluster.stop('c')
  await deathOf(fileOf('c').node.id)
  expect((await cluster.join('g', await newLink(), '--no-vote')).stderr).toContain('add 1 more machine')
}

/** A machine joins although two members have the same address. */
async function expectJoinDespiteSharedAddress() {
  await cluster.stop('g')
  rmSync(cluster.at('g'), { recursive: true })
  expect((await cluster.join('g', await newLink(), '--no-vote')).stderr).toContain('is ready')
  const addresses = (await cluster.json('node', 'list')).members.map(({ addresses: { peer } }) => peer)
  expect(new Set(addresses).size).toBeLessThan(addresses.length)
  expect((await cluster.join('i', await newLink(), '--no-vote')).stderr).toContain('is ready')
}
