/** The Docker image that is built from the package. */
import { expect, it, onTestFinished } from 'vitest'
import { bootDockerHost } from './docker-host.ts'
import { guide } from './shell.ts'

it("has compiled code that the node's user can use and cannot change", async () => {
  const host = await bootDockerHost('10.0.0.4')
  onTestFinished(() => host.stop())
  await host.sh(`cd /srv/current/package\n${guide('docker build')}`)
  const inImage = (script: string): Promise<string> =>
    host.sh(`docker run --rm --network none --entrypoint sh quorate:local -ec '${script}' 2>&1`)
  expect(await inImage('stat -c "%U %a" /opt/quorate/dist/*/*.cache')).toBe(Array(4).fill('root 644').join('\n'))
  expect(await inImage('find /opt/quorate/dist -writable; find /tmp /var/lib/quorate -mindepth 1')).toBe('')
  // In a read-only installation, this succeeds only if every cache fits.
  expect(await inImage('quorate precompile')).toContain('the compiled code is in /opt/quorate/dist')
})
