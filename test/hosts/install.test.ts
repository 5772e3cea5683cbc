/**
 * `quorate install` on three hosts, typed by an ordinary user with sudo. The archives are this checkout under other
 * version numbers. The tests of each group build on each other.
 */
import { readFileSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { packArchive, stageArchive } from '../../scripts/lib/archive.ts'
import { launcherText } from '../../scripts/lib/archive/launcher.ts'
import { lastRelease } from '../../scripts/lib/released-build.ts'
import { ApiClient } from '../../src/api/client/client.ts'
import { archiveName, archivePaths } from '../../src/cli/commands/install/layout.ts'
import { toolCall } from '../../src/features/clients/tools/operations.ts'
import { kvList, kvPut } from '../../src/features/kv/operations.ts'
import { supportedFeatureLevel } from '../../src/model/cluster/feature-level.ts'
import { describeError } from '../../src/model/operating-error.ts'
import { addMemory } from './colleague.ts'
import { bootHost, type Host } from './host.ts'
import { shared } from './places.ts'
import { guide, type Shell } from './shell.ts'

const [first, second, neverStarts, exitsLater] = ['90.0.0', '90.0.1', '90.0.2', '90.0.3']
/** What the launcher of a faulty release does when the service runs it. */
const faults = {
  [neverStarts]: 'echo "<3>this release is broken" >&2; exit 1',
  [exitsLater]: '(until curl -fks https://127.0.0.1:6270/readyz; do sleep 0.1; done; sleep 2; kill -9 $$) &',
}
const unitFile = '/etc/systemd/system/quorate.service'
const all = [0, 1, 2]

let hosts: Host[] = []
let admin: ApiClient

const nameOf = (version: string): string => archiveName({ version, arch: process.arch })
const install = (version: string): string => `/srv/${nameOf(version)}/bin/quorate install`
/** A login shell of the user, with both outputs. */
const ada =
  (index: number): Shell =>
  (script) =>
    hosts[index].sh(`runuser --login ada -c 'bash -e' 2>&1 <<'END'\n${script}\nEND`)
const failureOf = (running: Promise<string>): Promise<string> =>
  running.then(
    (said) => Promise.reject(new Error(`the command has succeeded:\n${said}`)),
    (error) => error.message,
  )
const pidOn = (index: number): Promise<string> => hosts[index].sh('systemctl show quorate --value --property MainPID')
const asked = async (command: string) => JSON.parse(await ada(0)(`quorate ${command} --json 2>/dev/null || true`))
const versions = async (): Promise<string[]> => (await asked('status')).members.map(({ version }) => version)
const level = async (): Promise<number> => (await asked('status')).featureLevel
const installKeys = async (): Promise<string[]> =>
  (await admin.call(kvList, { prefix: 'quorate/' })).entries.map(({ key }) => key)

async function expectHealthy(): Promise<void> {
  await expect
    .poll(async () => (await asked('status')).verdict)
    .toMatchObject({ state: 'healthy', failureTolerance: 1 })
}

async function bootHosts(prepare: string, indexes = all): Promise<void> {
  hosts = await Promise.all(indexes.map((index) => bootHost(`10.0.0.${index + 1}`)))
  await Promise.all(
    indexes.map(async (index) => {
      await hosts[index].sh(`${prepare}
        useradd --create-home --shell /bin/bash ada
        echo "127.0.0.1 $(hostname)" >>/etc/hosts
        printf '%s\\n' 'ada ALL=(ALL) NOPASSWD: ALL' 'Defaults umask=077' >/etc/sudoers.d/ada`)
      await ada(index)(guide('sudo apt install -y'))
    }),
  )
}

async function formCluster(): Promise<void> {
  const [join] = /^sudo quorate join \S+ --service$/m.exec(await ada(0)('sudo quorate create --service'))
  for (const index of [1, 2]) await ada(index)(join)
  await ada(0)(addMemory)
  await expectHealthy()
  admin = new ApiClient({
    urls: all.map((index) => `https://10.0.0.${index + 1}:6270`),
    apiKey: (await asked('key create test --role admin')).key,
    ca: await hosts[0].sh(
      'openssl crl2pkcs7 -nocrl -certfile /var/lib/quorate/tls/node.pem | openssl pkcs7 -print_certs',
    ),
    env: {},
  })
}

async function stopHosts(): Promise<void> {
  await admin?.close()
  admin = undefined
  await Promise.all(hosts.map((host) => host.stop()))
}

let round = 0

/** A client writes keys, and notes in a server's volume. It repeats nothing. No request may fail, and no write be lost. */
async function underLoad<Result>(work: () => Promise<Result>): Promise<Result> {
  const prefix = `round-${(round += 1)}/`
  const memory = async (tool: string, input: object) => {
    const { result } = await admin.call(toolCall, { name: `memory__${tool}`, arguments: input })
    if (result.isError) throw new Error(JSON.stringify(result))
    return result.structuredContent
  }
  const failures: string[] = []
  const done = new AbortController()
  async function keepWriting(write: (name: string) => Promise<unknown>): Promise<string[]> {
    const written: string[] = []
    for (let count = 1000; !done.signal.aborted; count += 1) {
      await write(prefix + count).then(
        () => written.push(prefix + count),
        (error: unknown) => failures.push(`${new Date().toISOString()} ${describeError(error)}`),
      )
      await sleep(200)
    }
    return written
  }
  const writing = Promise.all([
    keepWriting((key) => admin.call(kvPut, { key, value: 1 })),
    keepWriting((name) => memory('create_entities', { entities: [{ name, entityType: 'note', observations: [] }] })),
  ])
  const result = await work().finally(() => done.abort())
  const [keys, notes] = await writing
  console.log(`${failures.length} failed; ${keys.length} writes and ${notes.length} calls succeeded`)
  expect(failures).toEqual([])
  expect((await admin.call(kvList, { prefix, limit: 1000 })).entries.map(({ key }) => key)).toEqual(keys.slice(0, 1000))
  const stored = (await memory('read_graph', {})).entities.map(({ name }) => name)
  expect(stored.filter((name) => name.startsWith(prefix))).toEqual(notes)
  return result
}

/** Starts `install` as root, and runs `blow` as soon as the shell condition holds. `$!` is the command's process. */
async function interrupt(index: number, version: string, condition: string, blow = 'kill -9 $!'): Promise<void> {
  await hosts[index].sh(`old=$(systemctl show quorate --value --property InvocationID)
    restarted() { [ "$(systemctl show quorate --value --property InvocationID)" != "$old" ]; }
    : >said
    setsid ${install(version)} >said 2>&1 &
    until ${condition}; do kill -0 $! || { cat said; exit 1; }; sleep 0.02; done
    ${blow}`)
}

beforeAll(() => {
  for (const version of [first, second, neverStarts, exitsLater])
    stageArchive(shared, {
      version,
      change(root) {
        const launcher = path.join(root, archivePaths.launcher)
        const fault = `case "$*" in *--reload-socket*) ${faults[version] ?? ':'}\n;; esac\nexec `
        if (version in faults)
          writeFileSync(
            launcher,
            readFileSync(launcher, 'utf8').replace(/^exec /m, () => fault),
          )
      },
    })
  packArchive(path.join(shared, nameOf(first)), shared)
  const otherArch = process.arch === 'x64' ? 'arm64' : 'x64'
  writeFileSync(path.join(shared, 'foreign-launcher'), launcherText(otherArch), { mode: 0o755 })
})

describe('on machines without Node.js', () => {
  beforeAll(() => bootHosts('rm -r /usr/local/bin/{node,npm,npx} /usr/local/lib/{node_modules,*.so*}'))
  afterAll(stopHosts)

  it('installs from the file, and forms a cluster', async () => {
    const said = await Promise.all(
      all.map((index) =>
        ada(index)(`! command -v node
          tar xf /srv/${nameOf(first)}.tar.gz
          sudo ${nameOf(first)}/bin/quorate install
          rm -r ${nameOf(first)}`),
      ),
    )
    console.log(said[0])
    expect(said.join()).not.toContain('warning')
    expect(
      await hosts[0].sh(`find /opt/quorate/${first} ! -type l \\( ! -user root -o ! -perm 644 ! -perm 755 \\)`),
    ).toBe('')
    expect(await hosts[0].sh('find /opt/quorate -name "*.cache" | wc -l')).toBe('4')
    await formCluster()
    expect(await versions()).toEqual([first, first, first])
  })

  it.each([60, 99])('says that an archive is incomplete if only %d percent of it was unpacked', async (percent) => {
    const unpack = `cd $(mktemp -d); trap 'rm -r "$PWD"' EXIT; zcat /srv/${nameOf(first)}.tar.gz >whole
      head -c $(($(stat -c %s whole) * ${percent} / 100)) whole | tar x 2>/dev/null || true`
    expect(await failureOf(ada(1)(`${unpack}; sudo */bin/quorate install`))).toContain('unpack the whole archive')
  })

  const withDropIn = (setting: string): string =>
    `mkdir -p ${unitFile}.d; printf '[Service]\\n${setting}\\n' >${unitFile}.d/own.conf`
  it.each([
    {
      fault: 'a full disk',
      cause:
        'mount -t tmpfs -o size=20m,mode=755 none /mnt; mkdir /mnt/q; cp -a /opt/quorate/.lock /mnt/q; mount --bind /mnt/q /opt/quorate',
      cure: 'umount /opt/quorate /mnt',
      error: 'free some space',
    },
    {
      fault: 'a damaged archive',
      cause: `mount --bind /etc/hosts /srv/${nameOf(second)}/LICENSE`,
      cure: `umount /srv/${nameOf(second)}/LICENSE`,
      error: 'the archive is damaged',
    },
    {
      fault: 'an archive for another architecture',
      cause: `mount --bind /srv/foreign-launcher /srv/${nameOf(second)}/${archivePaths.launcher}`,
      cure: `umount /srv/${nameOf(second)}/${archivePaths.launcher}`,
      error: `download the archive for linux-${process.arch}`,
    },
    {
      fault: 'a file that the release rejects',
      cause: "echo 'colour: blue' >>/etc/quorate/cluster.yaml",
      cure: "sed -i '$d' /etc/quorate/cluster.yaml",
      error: 'the node would not start with this release',
    },
    {
      fault: 'a variable that the next start will lack',
      cause: `cp -p /etc/quorate/cluster.yaml before.yaml; ${withDropIn('Environment="OTHER=a b" KEEP=4')}
        sed -i 's/keep: [0-9]*/keep: \${KEEP}/' /etc/quorate/cluster.yaml
        ${install(first)}; systemctl restart quorate; rm ${unitFile}.d/own.conf`,
      cure: 'cp -p before.yaml /etc/quorate/cluster.yaml',
      error: 'KEEP is not set',
    },
    {
      fault: 'a drop-in that sets ExecStart',
      cause: withDropIn('ExecStart=\\nExecStart=/bin/true'),
      cure: `${withDropIn('LimitNOFILE=9999')}; systemctl daemon-reload`,
      error: 'own.conf sets ExecStart=',
    },
  ])('refuses $fault, with nothing stopped', async ({ cause, cure, error }) => {
    await hosts[1].sh(cause)
    const before = [await pidOn(1), await hosts[1].sh(`cat ${unitFile}`)]
    const said = await failureOf(ada(1)(`sudo ${install(second)}`))
    await hosts[1].sh(cure)
    console.log(said)
    expect(said).toContain(error)
    expect([await pidOn(1), await hosts[1].sh(`cat ${unitFile}`)]).toEqual(before)
    expect(await hosts[1].sh('ls /opt/quorate')).toBe(first)
  })

  it('upgrades all three at once, fails no request, and keeps a drop-in', async () => {
    const said = await underLoad(() => Promise.all(all.map((index) => ada(index)(`sudo ${install(second)}`))))
    console.log(said.join('\n\n'))
    expect(said.join()).not.toContain('warning')
    expect(await versions()).toEqual([second, second, second])
    expect(await ada(1)('quorate --version; ls /opt/quorate')).toBe([second, first, second].join('\n'))
    expect(await hosts[1].sh('systemctl show quorate --value --property LimitNOFILE')).toBe('9999')
    expect(await installKeys()).toEqual([])
    const pid = await pidOn(0)
    expect(await ada(0)('sudo quorate install')).toBe(
      `checking the archive of Quorate ${second}\nn1 runs Quorate ${second}`,
    )
    expect(await pidOn(0)).toBe(pid)
  })

  it('goes back from a release that cannot start, which then stops the other machines', async () => {
    const before = await Promise.all(all.map(pidOn))
    const said = await underLoad(() =>
      Promise.all(all.map((index) => failureOf(ada(index)(`sudo ${install(neverStarts)}`)))),
    )
    console.log(said.join('\n\n'))
    expect(said.filter((text) => text.includes(`runs ${second} again`))).toHaveLength(1)
    for (const text of said) expect(text).toContain('this release is broken')
    expect((await Promise.all(all.map(pidOn))).filter((pid) => before.includes(pid))).toHaveLength(2)
    expect(await versions()).toEqual([second, second, second])
    await ada(2)(/sudo quorate kv delete \S+/.exec(said[2])[0])
    expect(await installKeys()).toEqual([])
  })

  it('does not restart a node while another voter is down', async () => {
    const pid = await pidOn(1)
    await hosts[2].sh('systemctl stop quorate')
    await interrupt(1, first, 'grep -q "cannot spare n2" said', 'kill -TERM $!; wait $! || true')
    expect(await pidOn(1)).toBe(pid)
    expect(await installKeys()).toEqual([])
    expect(await ada(2)(`sudo ${install(first)}; sudo quorate start --service`)).toContain('the service does not run')
    await expectHealthy()
    expect(await versions()).toEqual([second, second, first])
  })

  let target = second
  it.each([
    ['while it copies', 'test -d /opt/quorate/.partial/package', true],
    ['while it precompiles', 'pgrep -f "[.]partial.* --stop-with-stdin" >/dev/null', true],
    ['when it has recorded the switch', 'test -e /etc/quorate-admin/upgrade.json', false],
    ['when it has changed the unit', `grep -q "/$version/" ${unitFile}`, false],
    ['while the node stops', 'systemctl show quorate | grep ActiveState=deactivating >/dev/null', false],
    ['while the node starts', 'restarted', false],
    ['while it waits for the node', 'restarted && systemctl is-active -q quorate', false],
  ])('finishes the job after it was killed %s', async (_, condition, needsCopy) => {
    target = target === first ? second : first
    if (needsCopy) await hosts[1].sh(`rm -r /opt/quorate/${target}`)
    await interrupt(1, target, condition.replace('$version', target))
    await expectHealthy()
    expect([first, second]).toContain(await ada(1)('quorate --version'))
    console.log(await ada(1)(`sudo ${install(target)}`))
    expect([(await versions())[1], await ada(1)('quorate --version')]).toEqual([target, target])
    expect(await installKeys()).toEqual([])
  })

  const finisherSaid = (): Promise<string> => hosts[1].sh('journalctl -u quorate-install -o cat | tail -n 12')
  async function expectFinisherGone(): Promise<void> {
    await expect.poll(() => hosts[1].sh('systemctl list-units --all --no-legend "quorate-*"')).toBe('')
    expect(await hosts[1].sh('ls /etc/systemd/system | grep quorate')).toBe('quorate.service\nquorate.service.d')
  }

  it('names the hold that was left, and finishes by itself after a power cut in the middle', async () => {
    target = target === first ? second : first
    await interrupt(1, target, 'grep -q restarting said', 'kill -STOP $!')
    expect((await asked('status')).warnings.join()).toContain('"quorate install" has not finished on n2')
    await hosts[1].restart()
    await expect.poll(installKeys).toEqual([])
    await expectFinisherGone()
    expect([(await versions())[1], await ada(1)('quorate --version')]).toEqual([target, target])
  })

  it.each([
    ['a kill before it has gone back', 'restarted', false],
    ['a kill while it goes back', 'grep -q "going back" said', false],
    ['a power cut', 'grep -q restarting said', true],
  ])('goes back by itself from a release that cannot start, after %s', async (_, condition, cutsPower) => {
    await interrupt(1, neverStarts, condition, cutsPower ? 'kill -STOP $!' : 'kill -9 $!')
    if (cutsPower) await hosts[1].restart()
    await expectFinisherGone()
    const said = await finisherSaid()
    console.log(said)
    expect(said).toContain(`n2 runs ${target} again`)
    await ada(1)(/sudo \S+ kv delete \S+/.exec(said)[0])
    await expectHealthy()
    expect(await installKeys()).toEqual([])
  })

  it('does not undo an interrupted upgrade if the previous version is asked to finish it', async () => {
    target = target === first ? second : first
    await interrupt(1, target, 'restarted')
    expect(await ada(1)('sudo quorate install')).toContain(`an upgrade has installed Quorate ${target}`)
    expect((await versions())[1]).toBe(target)
  })

  it('goes on when its terminal hangs up', async () => {
    target = target === first ? second : first
    // `script` is the other end of the terminal, as sshd would be.
    await hosts[1].sh(`: >said; mkfifo keyboard
      script --quiet --flush --command 'sudo ${install(target)}' said <>keyboard >/dev/null 2>&1 &
      until grep -q restarting said; do kill -0 $!; sleep 0.02; done
      kill -9 $!`)
    await expect.poll(() => ada(1)('quorate --version')).toBe(target)
    await expect.poll(installKeys).toEqual([])
    expect((await versions())[1]).toBe(target)
  })

  it('does not replace a key that an admin has revoked', async () => {
    await ada(0)('quorate key revoke quorate:root@n3 --yes')
    const said = await failureOf(ada(2)(`sudo ${install(second)}`))
    expect(said).toContain('delete /etc/quorate-admin/key')
    expect(await ada(2)(`sudo rm /etc/quorate-admin/key; sudo ${install(second)}`)).toContain('made an admin key')
  })

  it('gives a new key to a machine whose removal was undone, without a restart', async () => {
    await hosts[1].sh('systemctl stop quorate')
    await expect.poll(() => ada(0)('quorate node remove n2 || true')).toContain('removed')
    await ada(0)('quorate raft add-learner n2')
    await hosts[1].sh('systemctl start quorate')
    await expectHealthy()
    const pid = await pidOn(1)
    expect(await failureOf(ada(1)('sudo quorate whoami'))).toContain(
      'delete /etc/quorate-admin/key, and run "sudo quorate install"',
    )
    console.log(await ada(1)('sudo rm /etc/quorate-admin/key; sudo quorate install'))
    expect(await ada(1)('sudo quorate whoami')).toContain('key:quorate:root@n2')
    expect(await pidOn(1)).toBe(pid)
  })
})

describe('on machines that npm has given 0.10.0', () => {
  beforeAll(() => bootHosts('npm install -g /srv/0.10.0/quorate-*.tgz'))
  afterAll(stopHosts)

  it('refuses the running cluster, and changes nothing', async () => {
    await formCluster()
    await ada(0)('quorate kv put kept 1')
    // The command takes its lock in /opt/quorate before it looks at the node.
    const machine = () =>
      hosts[1].sh(`find /opt -mindepth 2 ! -name .lock; readlink /usr/local/bin/quorate
        ls /etc/quorate*; cat /etc/quorate/cluster.yaml; systemctl cat quorate`)
    const [before, pid] = [await machine(), await pidOn(1)]
    expect(await failureOf(ada(1)(`sudo ${install(first)}`))).toContain('Upgrade with all nodes stopped')
    expect([await machine(), await pidOn(1)]).toEqual([before, pid])
  })

  it('upgrades with all nodes stopped', async () => {
    await Promise.all(all.map((index) => hosts[index].sh('systemctl stop quorate')))
    for (const index of all) await ada(index)(`sudo ${install(first)}`)
    await Promise.all(all.map((index) => hosts[index].sh('systemctl start quorate')))
    await expectHealthy()
    expect([await versions(), (await asked('kv get kept')).value]).toEqual([[first, first, first], 1])
  })

  const file = '/etc/quorate/cluster.yaml'
  const setRole = (tool: string): string =>
    `sed -i -e '/^  roles: /d' -e 's/^auth:$/&\\n  roles: { analyst: { tools: [${tool}] } }/' ${file}`

  // Up to 0.10.0, a machine had no admin key, so `install` must make one.
  it('makes no key while that would put another setting in force', async () => {
    await hosts[1].sh(setRole('sql__read'))
    expect(await failureOf(ada(1)(`sudo ${install(first)}`))).toContain(`${file} was edited at`)
    await hosts[1].sh('systemctl reload quorate')
    await hosts[0].sh(`${setRole('sql__write')}; systemctl reload quorate`)
    await expect
      .poll(() => ada(0)('quorate config show --cluster --json --url https://10.0.0.2:6270'))
      .toMatch(/auth\.roles\.analyst[^}]*"sql__write"/)
    const said = await failureOf(ada(1)(`sudo ${install(first)}`))
    console.log(said)
    expect(said).toContain('replace auth.roles.analyst of n1')
    expect(await hosts[1].sh(`grep -c quorate:root ${file} || true`)).toBe('0')
    await hosts[1].sh(`${setRole('sql__write')}; systemctl reload quorate`)
  })

  it('makes the key', async () => {
    await ada(1)(`sudo ${install(first)}`)
    expect(await ada(1)('sudo quorate whoami')).toContain('key:quorate:root@n2')
    expect(await hosts[1].sh(`stat -c '%U %a' ${file} /etc/quorate-admin/key`)).toBe('quorate 600\nroot 600')
  })
})

describe('on machines that npm has given the last release', () => {
  const { version, featureLevel } = lastRelease
  beforeAll(() => bootHosts('npm install -g /srv/released/quorate-*.tgz'))
  afterAll(stopHosts)

  it('forms a cluster of that release', async () => {
    await formCluster()
    expect(await versions()).toEqual(all.map(() => version))
  })

  const file = '/etc/quorate/cluster.yaml'

  it('holds the feature level for the last node, which can then go back', async () => {
    const [others, last] = await underLoad(async () => [
      await Promise.all([0, 1].map((index) => ada(index)(`sudo ${install(first)}`))),
      await failureOf(ada(2)(`sudo ${install(exitsLater)}`)),
    ])
    console.log([...others, last].join('\n\n'))
    expect(last).toMatch(new RegExp(`the node exited.*n3 runs ${version} again`, 's'))
    expect([await versions(), await level()]).toEqual([[first, first, version], featureLevel])
    await ada(2)(/sudo \S+ kv delete \S+/.exec(last)[0])
    expect(await installKeys()).toEqual([])
  })

  it('upgrades all three at once from that release, and then raises the level', async () => {
    // The level is still that of the old release, so the first two machines can return to it.
    for (const index of [0, 1]) {
      await hosts[index].sh(`systemctl stop quorate
        rm -r /opt/quorate
        ln -sf ../lib/node_modules/quorate/dist/cli/main.js /usr/local/bin/quorate
        quorate start --service`)
      await expectHealthy()
    }
    expect(await versions()).toEqual(all.map(() => version))
    const said = await underLoad(() => Promise.all(all.map((index) => ada(index)(`sudo ${install(first)}`))))
    console.log(said.join('\n\n'))
    expect(await versions()).toEqual([first, first, first])
    await expect.poll(level).toBe(supportedFeatureLevel)
    expect(await ada(2)('sudo quorate whoami')).toContain('key:quorate:root@n3')
    expect(await hosts[2].sh(`stat -c '%U %a' ${file} /etc/quorate-admin/key`)).toBe('quorate 600\nroot 600')

    await ada(2)(/sudo npm uninstall .*/.exec(said[2])[0])
    expect(await ada(2)('quorate --version')).toBe(first)
    await expectHealthy()
  })
})

describe('on a single machine with the last release', () => {
  beforeAll(async () => {
    await bootHosts('npm install -g /srv/released/quorate-*.tgz', [0])
    await ada(0)('sudo quorate create --service; quorate kv put kept 1')
  })
  afterAll(stopHosts)

  it('does not restart the node without consent', async () => {
    const pid = await pidOn(0)
    expect(await failureOf(ada(0)(`sudo ${install(first)}`))).toContain('to accept the downtime, add --yes')
    expect(await pidOn(0)).toBe(pid)
  })

  it('holds the feature level on its only node, which can then go back', async () => {
    const said = await failureOf(ada(0)(`sudo ${install(exitsLater)} --yes`))
    expect(said).toMatch(new RegExp(`the node exited.*n1 runs ${lastRelease.version} again`, 's'))
    expect(await level()).toBe(lastRelease.featureLevel)
  })

  it('upgrades the node with --yes', async () => {
    console.log(await ada(0)(`sudo ${install(first)} --yes`))
    await expect.poll(level).toBe(supportedFeatureLevel)
    expect([await versions(), (await asked('kv get kept')).value]).toEqual([[first], 1])
  })
})
