import { execFile } from 'node:child_process'
import { cp, mkdir, readFile, symlink } from 'node:fs/promises'
import path from 'node:path'
import { promisify } from 'node:util'
import { repositoryRoot } from '../../scripts/lib/node-process.ts'

const run = promisify(execFile)
const notSource = new Set(['.git', 'node_modules', 'dist', 'data', 'test'])

/**
 * Packs an unbuilt copy of the repository and unpacks it into `dir/app/node_modules`. Only the declared dependencies
 * are linked beside it, so the test needs no registry and an undeclared import fails.
 */
export async function installPacked(dir: string): Promise<{ app: string; installed: string; tarball: string }> {
  const source = path.join(dir, 'source')
  await cp(repositoryRoot, source, {
    recursive: true,
    filter: (file) => !notSource.has(path.relative(repositoryRoot, file)),
  })
  await symlink(path.join(repositoryRoot, 'node_modules'), path.join(source, 'node_modules'))
  const { stdout } = await run('npm', ['pack', '--json', '--offline', '--foreground-scripts=false'], { cwd: source })
  const [{ filename }] = JSON.parse(stdout) as [{ filename: string }]

  const app = path.join(dir, 'app')
  const installed = path.join(app, 'node_modules/quorate')
  await mkdir(installed, { recursive: true })
  await run('tar', ['-xzf', path.join(source, filename), '--strip-components=1', '-C', installed])
  const { dependencies, peerDependencies } = JSON.parse(await readFile(path.join(installed, 'package.json'), 'utf8'))
  for (const name of Object.keys({ ...dependencies, ...peerDependencies })) {
    const link = path.join(app, 'node_modules', name)
    await mkdir(path.dirname(link), { recursive: true })
    await symlink(path.join(repositoryRoot, 'node_modules', name), link)
  }
  return { app, installed, tarball: path.join(source, filename) }
}
