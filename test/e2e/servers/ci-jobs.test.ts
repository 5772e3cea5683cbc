/** The CI jobs that the manual prints, on a runner without a login, against a cluster from `create`. */
import { execFile, execFileSync } from 'node:child_process'
import { chmodSync, readFileSync } from 'node:fs'
import path from 'node:path'
import { promisify } from 'node:util'
import { afterAll, beforeAll, expect, it, vi } from 'vitest'
import { parse } from 'yaml'
import { builtCli, repositoryRoot } from '../../../scripts/lib/node-process.ts'
import { directoryWith } from '../../features/servers/packages/archives.ts'
import { CreatedCluster } from '../created-cluster.ts'

vi.setConfig({ testTimeout: 120_000, hookTimeout: 120_000 })

const cluster = new CreatedCluster()
const pageOf = (name: string) => readFileSync(path.join(repositoryRoot, 'docs', name), 'utf8')
const guide = pageOf('servers/own-code.md')
let key: string

beforeAll(async () => {
  await cluster.create('a')
  key = (await cluster.run(['key', 'create', 'ci', '--role', 'admin'])).stdout.trim()
})
afterAll(() => cluster.close())

it.each([
  ['servers/own-code.md', 'deploy', ['push']],
  ['reference/operate/apply.md', 'cluster', ['pull_request', 'push', 'schedule']],
])('runs the job of %s', async (page, folder, events) => {
  const [, text] = /^( *# \.github\/workflows\/[^]*?)```/m.exec(pageOf(page))
  const [job] = Object.values(parse(text).jobs)
  const checkout = directoryWith({
    [`${folder}/groups.yaml`]: `groups: { ${folder}: {} }`,
    'tickets/package.json': JSON.stringify({ scripts: { build: 'true' } }),
    'tickets/package-lock.json': JSON.stringify({ lockfileVersion: 3, packages: { '': {} } }),
  })
  const copyCa = /cp .*\.pem/.exec(guide)[0]
  execFileSync('sh', ['-c', copyCa], { cwd: checkout, env: { ...process.env, HOME: path.join(cluster.root, 'a') } })
  const runner = directoryWith({ quorate: `#!/bin/sh\nexec '${process.execPath}' '${builtCli}' "$@"` })
  chmodSync(path.join(runner, 'quorate'), 0o755)
  const ours = {
    'https://quorate.example.org:6270': `https://127.0.0.1:${await cluster.portOf('a')}`,
    '${{ secrets.QUORATE_API_KEY }}': key,
  }
  for (const event of events)
    for (const step of job.steps.filter((each) => each.run && (each.if?.includes(`'${event}'`) ?? true))) {
      const variables = Object.entries({ ...job.env, ...step.env }).map(([name, value]) => [name, ours[value] ?? value])
      const env = { PATH: `${runner}:${process.env.PATH}`, HOME: runner, npm_config_offline: 'true' }
      const cwd = path.join(checkout, step['working-directory'] ?? '')
      await promisify(execFile)('sh', ['-ec', step.run], { cwd, env: { ...env, ...Object.fromEntries(variables) } })
    }
  expect(await cluster.run(['group', 'show', folder])).toMatchObject({ code: 0 })
})
