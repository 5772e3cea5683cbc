/** Explains why an installed bubblewrap fails, and which setting allows it. Its own errors name only a system call. */
import { existsSync } from 'node:fs'
import { readProc } from '../../std/os/process-tree.ts'

export type Restrictions = {
  readonly supervisor: 'kubernetes' | 'container' | 'systemd' | null
  readonly hasSeccompFilter: boolean
  /** Ubuntu's `kernel.apparmor_restrict_unprivileged_userns`. */
  readonly isRestrictedByAppArmor: boolean
  /** The assignment that turns user namespaces on, if a kernel setting turns them off. */
  readonly neededSysctl: string | null
  readonly isRoot: boolean
}

const namespaceSwitches = { 'user.max_user_namespaces': 16_384, 'kernel.unprivileged_userns_clone': 1 }

export function readRestrictions(): Restrictions {
  const sysctl = (name: string): string => readProc(`sys/${name.replaceAll('.', '/')}`).trim()
  return {
    supervisor: supervisorOf(process.env),
    hasSeccompFilter: /^Seccomp:\s*2/m.test(readProc('self/status')),
    isRestrictedByAppArmor: sysctl('kernel.apparmor_restrict_unprivileged_userns') === '1',
    neededSysctl:
      Object.entries(namespaceSwitches)
        .find(([name]) => sysctl(name) === '0')
        ?.join('=') ?? null,
    isRoot: process.getuid?.() === 0,
  }
}

function supervisorOf(env: NodeJS.ProcessEnv): Restrictions['supervisor'] {
  if (env['KUBERNETES_SERVICE_HOST']) return 'kubernetes'
  if (env['INVOCATION_ID']) return 'systemd'
  return env['container'] || existsSync('/.dockerenv') || existsSync('/run/.containerenv') ? 'container' : null
}

const appArmorRemedy =
  'AppArmor restricts user namespaces; run "sudo apt install apparmor-profiles && sudo cp /usr/share/apparmor/extra-profiles/bwrap-userns-restrict /etc/apparmor.d/ && sudo apparmor_parser -r /etc/apparmor.d/bwrap-userns-restrict"'

type Remedies = readonly (readonly [failure: RegExp, remedy: string])[]

/** The settings of a systemd unit, by the error that each causes. The first match counts. */
const procRemedies: Remedies = [
  [/overflow[ug]id/, 'remove ProcSubset='],
  [/mount proc|max_user_namespaces/, 'remove ProtectKernelTunables=, ProtectKernelLogs= and ProtectHostname='],
]
const seccompRemedies: Remedies = [
  [/not implemented/i, 'remove RestrictSUIDSGID='],
  [/NETLINK|Address family/i, 'add AF_NETLINK to RestrictAddressFamilies='],
  [/SIGSYS|slave|pivot_root|mount(?! proc)/i, 'add @mount to SystemCallFilter='],
  [/namespace/i, 'remove RestrictNamespaces='],
]

/** `failure` is bubblewrap's error message, or the signal that ended it. */
export function remedyFor(failure: string, restrictions: Restrictions): string {
  const { supervisor, hasSeccompFilter, isRestrictedByAppArmor, neededSysctl, isRoot } = restrictions
  const isContainer = supervisor === 'kubernetes' || supervisor === 'container'
  const onHost = isContainer ? 'on the host, ' : ''
  if (neededSysctl !== null && /namespace/i.test(failure))
    return `the kernel has user namespaces turned off; ${onHost}run "sudo sysctl ${neededSysctl}", and keep that in /etc/sysctl.d`
  if (/[ug]id map|RTM_NEW|setgroups/.test(failure)) {
    if (isRestrictedByAppArmor && isContainer)
      return `the host's AppArmor restricts user namespaces; on the host, run "sudo sysctl kernel.apparmor_restrict_unprivileged_userns=0", and keep that in /etc/sysctl.d`
    if (isRestrictedByAppArmor) return appArmorRemedy
    if (isRoot) return 'root needs CAP_SETFCAP for a user namespace; run the node as another user'
  }
  if (supervisor === 'kubernetes')
    return "the pod's seccomp profile, AppArmor profile or masked /proc forbids it; set sandbox.enabled: true in the Helm chart's values"
  if (supervisor === 'container')
    return "the container's seccomp profile, AppArmor profile or masked /proc forbids it; in Compose, add seccomp=unconfined, apparmor=unconfined and systempaths=unconfined to security_opt"
  const suspects = [...(supervisor === 'systemd' ? procRemedies : []), ...(hasSeccompFilter ? seccompRemedies : [])]
  const unitRemedy = suspects.find(([pattern]) => pattern.test(failure))?.[1]
  if (unitRemedy !== undefined)
    return `in the node's systemd unit, ${unitRemedy}, then run "systemctl daemon-reload" and restart the node`
  if (isRestrictedByAppArmor) return appArmorRemedy
  if (/not implemented/i.test(failure)) return 'this bubblewrap needs the system call openat2; use Linux 5.6 or newer'
  if (/shared librar|ENOENT|ENOEXEC/.test(failure)) return 'reinstall the package bubblewrap'
  return /mount proc|overflow[ug]id/.test(failure)
    ? 'parts of /proc are covered by other mounts; run the node with an unmasked /proc'
    : 'allow it to create user namespaces'
}
