/** The guide's steps for Docker Compose, as root on one host. */
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest'
import { addMemory, inviteColleague, expectUpgradeUnderCalls } from './colleague.ts'
import { bootDockerHost } from './docker-host.ts'
import type { Host } from './host.ts'
import { mirrorUrl } from './places.ts'
import { guide, withVariables, type Shell } from './shell.ts'

const address = '10.0.0.4'
const example = '/srv/current/package/examples/deploy/docker'
const steps = guide('PUBLIC_HOST').replace('mcp.example.org', address)
const askTime = `get_current_time --args '{"timezone": "UTC"}'`

let host: Host
const inFolder: Shell = (script) => host.sh(`cd cluster\n${script}`)
const admin = withVariables(inFolder, steps)
const buildIn = (folder: string): Promise<string> => host.sh(`cd ${folder}\n${guide('docker build')}`)

async function removeCluster(): Promise<void> {
  await host.sh(`docker compose --project-name quorate down --volumes --timeout 0; rm -rf cluster/quorate-cluster`)
}

beforeAll(async () => {
  host = await bootDockerHost(address)
  await host.sh(`mkdir cluster && cp ${example}/compose.yaml cluster/
    npm install -g /srv/current/quorate-*.tgz`)
  // An interrupted run may have left one.
  await removeCluster()
  console.log(await host.sh('docker --version; docker compose version'))
})

afterAll(() => host?.stop())

describe('a new cluster, with an image from the clone', () => {
  beforeAll(async () => {
    await buildIn('/mnt/clone')
    await inFolder(steps)
  })
  afterAll(removeCluster)

  it('serves a colleague on another machine', async () => {
    console.log(
      await inFolder('for each in node python3 uv git bwrap; do docker compose exec n1 $each --version; done'),
    )
    await admin(addMemory)
    await inviteColleague(admin)
    expect(await admin('quorate invite --list')).toMatch(/ada.*accepted/)
  })

  it.each([
    ['npx-git', `npx -y git+${mirrorUrl}/git/memory.git`, 'read_graph', 'entities'],
    ['uvx', 'uvx mcp-server-time', askTime, 'datetime'],
    ['uvx-git', `uvx --from git+${mirrorUrl}/git/time.git time-from-git`, askTime, 'datetime'],
  ])('runs a server in a sandbox, without a warning: %s', async (name, command, call, expected) => {
    expect(await admin(`quorate server add ${name} -- ${command} 2>&1`)).not.toContain('warning')
    expect(await admin(`quorate tool call ${name}__${call}`)).toContain(expected)
    expect(JSON.parse(await admin(`quorate server show ${name} --json`)).definition.sandbox).toBeTruthy()
  })

  it('has no warning about its sandbox or its process 1', async () => {
    const said = await admin('quorate status 2>&1; docker compose logs')
    expect(said).toContain('node-started')
    expect(said).not.toMatch(/bubblewrap|is process 1/)
  })

  it('takes renewed certificates', async () => {
    await inFolder('quorate init --renew')
    await expect.poll(() => inFolder('docker compose logs n1')).toContain('certificate-reloaded')
  })

  it("warns of a link with the containers' own names", async () => {
    await inFolder('sed -i /PUBLIC_HOST/d .env; docker compose up --detach --wait n1')
    const invite = 'quorate invite bob --role client --url https://localhost:6270 2>&1'
    expect(await admin(invite)).toContain('warning: the link names the host n1')
  })
})

it('upgrades the last release to an image from the package, without a failed call', async () => {
  onTestFinished(removeCluster)
  await buildIn('/srv/released/package')
  await inFolder(steps)
  await admin(addMemory)
  await buildIn('/srv/current/package')
  await expectUpgradeUnderCalls(admin, await inviteColleague(admin), () => inFolder(guide('--force-recreate')))
})
