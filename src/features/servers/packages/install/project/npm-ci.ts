/**
 * Installs an uploaded Node.js project with `npm ci --omit=dev`. Install scripts could read a registry's credentials, so
 * if there are any, a first run without scripts fills npm's cache, and the second one has no credentials.
 */
import { mkdirSync } from 'node:fs'
import path from 'node:path'
import { withoutUrlCredentials } from '../../../../../model/secrets.ts'
import type { NpmSite } from '../../../../../process/site/npm.ts'
import { npmrcOf, parseIni } from '../../../../../process/site/npmrc.ts'
import { isObject } from '../../../../../std/is-object.ts'
import { anyKind, runtimeOf } from '../../runtime.ts'
import { isReal, kindOf } from '../../safe-paths.ts'
import type { Installer } from '../installer.ts'
import { removeCredentialsFromCache } from '../npm-access.ts'
import { downloads, isPlatformSpecific, localHeaders, prepareNpm, ScriptRuns } from '../npm.ts'
import { failure } from '../workspace.ts'
import type { NodeProject } from './node-project.ts'
import type { ProjectParts } from './project.ts'
import { wholeUpload } from './upload-files.ts'

/** `npm ci` runs these too. They usually build the project, which needs the tools that `--omit=dev` leaves out. */
const buildScripts = ['prepublish', 'preprepare', 'prepare', 'postprepare']

export function npmProjectInstaller(parts: ProjectParts, project: NodeProject, site: NpmSite): Installer {
  const { workspace, files, adopt } = parts
  const { directory, lockFile, locked, manifests } = project
  const npmrc = path.posix.join(directory, '.npmrc')
  const { access, common, withoutScripts } = prepareNpm(workspace, site, parseIni(files.read(npmrc) ?? ''))
  const args = [
    ['ci', '--omit=dev', `--cache=${workspace.cacheAsSeen}`, '--loglevel=info', '--logs-max=0'],
    ['--no-audit', '--no-fund', '--no-update-notifier', '--global=false', '--bin-links'],
  ].flat()
  const modules = path.posix.join(directory, 'node_modules')
  const browsers = Object.entries(downloads).map(([name, place]) => [name, `${modules}/${place}`] as const)

  async function npmCi(more: readonly string[], ...rest: Rest): Promise<void> {
    try {
      await workspace.run(workspace.installer, [...args, ...more], ...rest)
    } catch (error) {
      if (!workspace.output.some((line) => line.includes('Run "npm help ci"'))) throw error
      // The last lines are only the usage of the command.
      workspace.output.length = 0
      throw failure(`${lockFile} does not match package.json; run "npm install", and upload again`)
    }
  }

  return {
    resolve: () => Promise.resolve(withoutUrlCredentials(files.read(lockFile) ?? '')),

    async install(onStep, signal) {
      workspace.directory = path.join(workspace.project, directory)
      for (const [file, manifest] of manifests) await workspace.write(file, JSON.stringify(withoutBuild(manifest)))
      if (workspace.tokens.size > 0) {
        await workspace.write(npmrc, npmrcOf({ ...access.settings, ...access.proxies, ...access.credentials }))
        await npmCi(['--ignore-scripts', '--no-strict-allow-scripts'], withoutScripts, signal)
        removeCredentialsFromCache(workspace.cache)
      }
      await workspace.write(npmrc, withoutUrlCredentials(npmrcOf(access.settings)) + npmrcOf(access.proxies))
      const hasScripts = project.paths.includes(wholeUpload) || locked.some(([, each]) => each.hasInstallScript)
      const runs = new ScriptRuns()
      const onLine = (line: string): void => {
        runs.note(line)
        if (line.startsWith('npm info run ')) onStep('building')
      }
      const variables = Object.fromEntries([
        ...Object.entries('nodedir' in site.settings ? {} : localHeaders()),
        ...browsers.map(([name, place]) => [name, path.join(workspace.project, place)] as const),
        ...Object.entries(common).map(([name, value]) => [name, withoutUrlCredentials(value)] as const),
      ])
      await npmCi(['--foreground-scripts', '--prefer-offline'], variables, signal, onLine)

      const leaveOut = adopt()
      const root = path.join(workspace.code, directory)
      // Even an empty one replaces a node_modules in the upload.
      if (isReal(root) && kindOf(`${root}/node_modules`) === null) mkdirSync(`${root}/node_modules`)
      const skipped = runs.skipped(locked, root).join(', ')
      const isBuilt = hasScripts || locked.some(([, each]) => each.resolved?.startsWith('git'))
      const { kind } = await runtimeOf({ python: null }, workspace.subject.server)
      return {
        name: workspace.subject.server.name,
        version: '(dependencies)',
        program: 'node',
        own: null,
        python: null,
        kind: isBuilt || locked.some(([, each]) => isPlatformSpecific(each)) ? kind : anyKind,
        directories: Object.fromEntries(browsers.filter(([, place]) => isReal(path.join(workspace.code, place)))),
        leaveOut: (file) => leaveOut(file) || file === `${modules}/.package-lock.json`,
        project: { source: lockFile },
        ...(isBuilt && { builtAt: workspace.project }),
        ...(skipped !== '' && {
          notice: `npm did not run the install scripts of ${skipped}; if the server needs them, list them under allowScripts in package.json, and check that ignore-scripts is off`,
        }),
      }
    },
  }
}

type Rest = [env: Readonly<Record<string, string>>, signal: AbortSignal, onLine?: (line: string) => void]

function withoutBuild(manifest: Readonly<Record<string, unknown>>): Readonly<Record<string, unknown>> {
  const { scripts } = manifest
  if (!isObject(scripts)) return manifest
  const kept = Object.entries(scripts).filter(([name]) => !buildScripts.includes(name))
  return { ...manifest, scripts: Object.fromEntries(kept) }
}
