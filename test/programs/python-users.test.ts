/** An uploaded Python project with a process and a volume for each user. */
import { expect, it } from 'vitest'
import { hasSandbox, registry } from '../e2e/servers/package-bed.ts'
import { consoleScript, manifest, publishWheel, serve, write } from './python-bed.ts'
import { killNodeOf, run, shown, succeeds, useTeamCluster } from '../e2e/servers/user-volume-bed.ts'

useTeamCluster(hasSandbox ? 'sandboxed' : true)

it("imports the project from each user's own volume, also after an update and a failover", async () => {
  registry.token = null
  publishWheel('part', '1.0')
  const project = write('notes', {
    'pyproject.toml': manifest('"part"', consoleScript),
    'src/app/__init__.py': serve(1),
  })
  const flags = ['--upload', project, '--user-volumes', '--set', 'rollout.healthyMs=0']
  await succeeds('server', 'add', 'notes', ...flags, '--', 'uv', 'run', 'app')
  const data = 'pathlib.Path(__file__).with_name("notes.txt")'
  for (const who of ['ada', 'bob']) await run(who, `${data}.write_text("${who}")`)
  await registry.stop()
  write('notes', { 'src/app/__init__.py': serve(2) })
  await succeeds('server', 'update', 'notes', '--yes', '--upload', project)
  const read = (who: string) => run(who, `[version, ${data}.read_text()]`, 'read')
  expect([await read('ada'), await read('bob')]).toEqual([
    [2, 'ada'],
    [2, 'bob'],
  ])
  expect((await shown()).warnings).toEqual([])
  await killNodeOf('ada')
  expect(await read('ada')).toEqual([2, 'ada'])
})
