/** `--service` of `create` and `join`: runs the node under systemd, with the unit that the package ships. */
import { execFile } from 'node:child_process'
import { existsSync, readFileSync, realpathSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import { promisify } from 'node:util'
import { OperatingError } from '../../../model/operating-error.ts'
import { badUsage } from './setup-options.ts'

export const servicePlace = { dir: '/etc/quorate', dataDir: '/var/lib/quorate' } as const

const user = 'quorate'
const unitFile = '/etc/systemd/system/quorate.service'
/** The unit hides these from the node. */
const hiddenFolders = /^\/(?:home|root|run\/user|tmp|var\/tmp)\//

export function checkService(): void {
  if (!existsSync('/run/systemd/system'))
    throw badUsage(
      '--service needs systemd, which does not run on this machine; omit it to run the node in the foreground',
    )
  if (process.getuid?.() !== 0) throw badUsage('--service installs a systemd unit, so run this command with sudo')
  const hidden = program().find((file) => hiddenFolders.test(file))
  if (hidden !== undefined)
    throw badUsage(
      `the service cannot read ${hidden}, because its unit hides home and temporary directories; install Node.js and Quorate for all users, for example under /usr/local`,
    )
}

/** Resolves once the node has opened its ports and data. Repeating it is harmless. */
export async function startService(): Promise<void> {
  const hasUser = await run('id', user).then(
    () => true,
    () => false,
  )
  if (!hasUser) await run('useradd', '--system', '--user-group', user)
  await run('chown', '-hR', `${user}:`, servicePlace.dir, servicePlace.dataDir)
  writeFileSync(unitFile, unitText(), { mode: 0o644, flush: true })
  await run('systemctl', 'daemon-reload')
  await run('systemctl', 'enable', '--now', 'quorate')
}

/** Node.js and this program. The PATH of systemd may have neither. */
function program(): [node: string, script: string] {
  return [realpathSync(process.execPath), realpathSync(process.argv[1] ?? '')]
}

function unitText(): string {
  const [node, script] = program()
  const shipped = readFileSync(path.resolve(script, '../../../examples/deploy/systemd/quorate.service'), 'utf8')
  const command = [node, script].map((file) => JSON.stringify(file.replaceAll('%', '%%'))).join(' ')
  return shipped.replaceAll('/usr/bin/env quorate', () => command)
}

async function run(command: string, ...args: string[]): Promise<void> {
  try {
    await promisify(execFile)(command, args)
  } catch (cause) {
    const way = command === 'systemctl' ? '; see "journalctl -u quorate", and run this command again' : ''
    throw new OperatingError(
      'internal',
      `cannot install the service: "${command} ${args.join(' ')}" has failed${way}`,
      {
        cause,
      },
    )
  }
}
