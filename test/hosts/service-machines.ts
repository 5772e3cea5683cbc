/** Numbered machines with the npm package, for tests of the service. Each test file has its own. */
import { expect } from 'vitest'
import { bootHost, type Host } from './host.ts'

export const hosts: Host[] = []
export const running = new Set<Host>()

/** A machine with the package, and a login shell of an ordinary user who may use sudo. */
export async function newMachine(number: number) {
  const host = await bootHost(`10.0.0.${number}`)
  running.add(host)
  await host.sh(`if [ -e /srv/repairs.tar ]; then tar -C /usr/local -xf /srv/repairs.tar; else
      npm install -g /srv/current/quorate-*.tgz
      tar -C /usr/local -cf /srv/repairs.tar bin/quorate lib/node_modules/quorate
    fi
    useradd --create-home --shell /bin/bash ada
    echo "127.0.0.1 $(hostname)" >>/etc/hosts
    echo 'ada ALL=(ALL) NOPASSWD: ALL' >/etc/sudoers.d/ada`)
  hosts[number] = host
}

export const on = (number: number, script: string): Promise<string> =>
  hosts[number].sh(`runuser --login ada -c 'bash -eo pipefail' 2>&1 <<'END'\n${script}\nEND`)
export const joinCommandIn = (said: string): string => /sudo quorate join \S+ --service/.exec(said)[0]
export const verdictOn = async (number: number): Promise<string> =>
  JSON.parse(await on(number, 'sudo quorate status --json 2>/dev/null || true')).verdict.state
export async function untilHealthy(number: number): Promise<void> {
  await expect.poll(() => verdictOn(number)).toBe('healthy')
}
export const keptOn = async (number: number) => JSON.parse(await on(number, 'sudo quorate kv get kept --json')).value
export const journalOf = (number: number): Promise<string> => hosts[number].sh('journalctl -u quorate -o cat')
