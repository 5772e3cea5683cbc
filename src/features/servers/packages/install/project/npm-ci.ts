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

const errorPrefix = /^npm (?:error|ERR!)\s*/
const errorLinesMax = 20
const errorLineLengthMax = 300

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

  // npm 12 no longer reads npm-shrinkwrap.json, which has the same format.
  const npmLockFile = path.posix.join(directory, 'package-lock.json')
  const isShrinkwrap = lockFile !== npmLockFile
  const lockText = files.read(lockFile) ?? ''

  async function npmCi(more: readonly string[], ...[env, signal, onLine]: Rest): Promise<void> {
    const errors: string[] = []
    const noteLine = (line: string): void => {
      if (errorPrefix.test(line) && errors.length < errorLinesMax)
        errors.push(workspace.mask(line).slice(0, errorLineLengthMax))
      onLine?.(line)
    }
    try {
      await workspace.run(workspace.installer, [...args, ...more], env, signal, noteLine)
    } catch (error) {
      if (!errors.some((line) => line.endsWith(' code EUSAGE'))) throw error
      // npm's last lines are only the usage of the command. The cause comes before them.
      const usageAt = errors.findIndex((line) => line.endsWith(' Clean install a project'))
      const lines = errors.slice(0, usageAt === -1 ? undefined : usageAt)
      workspace.output.splice(0, Infinity, ...lines.filter((line) => line.replace(errorPrefix, '') !== ''))
      if (lines.some((line) => line.includes(' are in sync')))
        throw failure(`${lockFile} does not match package.json; run "npm install", and upload again`)
      throw failure(`npm ci failed: ${workspace.output.map((line) => line.replace(errorPrefix, '')).join(' ')}`)
    }
  }

  return {
    resolve: () => Promise.resolve(withoutUrlCredentials(lockText)),

    async install(onStep, signal) {
      workspace.directory = path.join(workspace.project, directory)
      for (const [file, manifest] of manifests) await workspace.write(file, JSON.stringify(withoutBuild(manifest)))
      if (isShrinkwrap) await workspace.write(npmLockFile, lockText)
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
        leaveOut: (file) =>
          leaveOut(file) || file === `${modules}/.package-lock.json` || (isShrinkwrap && file === npmLockFile),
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
