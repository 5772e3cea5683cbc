import { execFile } from 'node:child_process'
import { cp, readFile, symlink, writeFile } from 'node:fs/promises'
import path from 'node:path'
import { promisify } from 'node:util'
import { repositoryRoot } from '../../scripts/lib/node-process.ts'

/** Text in a file of src/, and its replacement in the other build. */
export type SourcePatch = { readonly file: string; readonly search: string; readonly replace: string }

/** Builds a patched copy of the source in `dir`, and returns its main.js. Each patch's text must occur exactly once. */
export async function buildPatched(dir: string, patches: readonly SourcePatch[]): Promise<string> {
  for (const name of ['src', 'examples', 'package.json', 'tsconfig.json'])
    await cp(path.join(repositoryRoot, name), path.join(dir, name), { recursive: true })
  await symlink(path.join(repositoryRoot, 'node_modules'), path.join(dir, 'node_modules'))
  for (const { file, search, replace } of patches) {
    const full = path.join(dir, 'src', file)
    const parts = (await readFile(full, 'utf8')).split(search)
    if (parts.length !== 2)
      throw new Error(`${file} holds ${JSON.stringify(search)} ${parts.length - 1} times, not once`)
    await writeFile(full, parts.join(replace))
  }
  const builder = path.join(repositoryRoot, 'scripts/build.ts')
  await promisify(execFile)(process.execPath, [builder, dir], { cwd: repositoryRoot })
  return path.join(dir, 'dist/cli/main.js')
}
