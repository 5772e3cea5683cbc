/**
 * A machine with systemd as process 1: a container of systemd-nspawn on an overlay of the prepared root. It has an
 * address on the suite's bridge and no default route. Of the kernel's settings, it changes only those of its namespaces.
 */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdirSync, mkdtempSync, readFileSync } from 'node:fs'
import path from 'node:path'
import { descendantsOf } from '../../scripts/lib/processes.ts'
import { waitFor } from '../wait.ts'
import { ip } from '../deploy/kube/network.ts'
import { cache, cgroup, shared, work } from './places.ts'
import { shellOf, type Shell } from './shell.ts'

export type Host = {
  readonly sh: Shell
  /** Cuts the power, and boots from the same disk. */
  restart(): Promise<void>
  stop(): Promise<void>
}

const env = { HOME: '/root', PATH: '/usr/local/bin:/usr/sbin:/usr/bin' }

/** The host gets only cgroup v2, whatever the machine has. */
const boot = `
  umount -R /sys/fs/cgroup
  mount -t cgroup2 none /sys/fs/cgroup
  mount -t tmpfs none /run
  mkdir -p upper scratch root
  mount -t overlay -o "lowerdir=$ROOT,upperdir=upper,workdir=scratch" none root
  SYSTEMD_NSPAWN_API_VFS_WRITABLE=network exec systemd-nspawn --boot --directory=root --register=no --keep-unit \
    --link-journal=no --resolv-conf=off --console=read-only "$@"`

/**
 * A sandbox can mount a /proc only where a whole one exists, and it sets a limit of its own user namespace. This is a
 * unit, so that it also precedes the node after a restart.
 */
const allowSandboxes = `
  printf '%s\\n' '[Unit]' Before=quorate.service '[Service]' Type=oneshot RemainAfterExit=yes \\
    'ExecStart=mkdir -m 700 /run/full /run/full/proc' \\
    'ExecStart=mount -t proc proc /run/full/proc' \\
    'ExecStart=mount --bind /run/full/proc/sys/user /proc/sys/user' \\
    '[Install]' WantedBy=multi-user.target >/etc/systemd/system/allow-sandboxes.service
  systemctl enable --now allow-sandboxes`

/** Options for a host that runs containers. Their layers cannot lie on an overlay, so `folder` holds them. */
export function forContainers(folder: string, mountedAt: string): string[] {
  mkdirSync(folder, { recursive: true })
  return ['--capability=CAP_NET_ADMIN', '--system-call-filter=bpf @keyring', `--bind=${folder}:${mountedAt}`]
}

export async function bootHost(address: string, nspawnOptions: readonly string[] = []): Promise<Host> {
  const folder = mkdtempSync(path.join(work, 'host'))
  const name = path.basename(folder)
  const network = ['nsenter', `--net=/run/netns/${name}`]
  ip([
    `netns add ${name}`,
    `link add ${name} type veth peer name eth0 netns ${name}`,
    `link set ${name} master hosts up`,
  ])
  ip([`address add ${address}/8 dev eth0`, 'link set eth0 up', 'link set lo up'], network)

  let system = await powerOn(folder, network, nspawnOptions)
  await system.sh(`${allowSandboxes}\necho '127.0.0.1 localhost' >/etc/hosts\napt-get update`)
  return {
    sh: (script) => system.sh(script),
    async restart() {
      await system.powerOff()
      system = await powerOn(folder, network, nspawnOptions)
    },
    async stop() {
      await system.powerOff()
      ip([`link delete ${name}`, `netns delete ${name}`, 'neighbour flush dev hosts'])
    },
  }
}

async function powerOn(
  folder: string,
  network: readonly string[],
  nspawnOptions: readonly string[],
): Promise<{ sh: Shell; powerOff(): Promise<void> }> {
  const name = path.basename(folder)
  const inCgroup = ['-ec', 'echo $$ >"$0/cgroup.procs"; exec "$@"', mkdtempSync(path.join(cgroup, name))]
  const namespaces = ['unshare', '--mount', '--cgroup', '--pid', '--fork', '--mount-proc', '--kill-child']
  const nspawn = ['sh', '-ec', boot, 'sh', `--machine=${name}`, `--bind=${shared}:/srv`, ...nspawnOptions]
  const child = spawn('sh', [...inCgroup, ...network, ...namespaces, ...nspawn], {
    cwd: folder,
    env: { ...env, ROOT: path.join(cache, 'host') },
  })
  const exited = once(child, 'exit')
  let output = ''
  for (const stream of [child.stdout, child.stderr]) stream.on('data', (chunk) => (output += chunk))
  const hasBooted = (): boolean => {
    if (child.exitCode !== null) throw new Error(`this machine cannot boot a host:\n${output}`)
    // Later targets may go unreported, because the login prompt takes over the console.
    return /Reached target.*basic\.target/.test(output)
  }
  await waitFor(() => `the boot of ${name}:\n${output}`, hasBooted, 180_000, 250)

  const init = descendantsOf(child.pid).find(({ pid }) => readFileSync(`/proc/${pid}/comm`, 'utf8') === 'systemd\n')
  const sh = shellOf(['nsenter', '--all', `--target=${init.pid}`], env)
  await sh('systemctl start multi-user.target')
  return {
    sh,
    async powerOff() {
      process.kill(init.pid, 'SIGKILL')
      await exited
    },
  }
}
