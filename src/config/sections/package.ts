/** The `package` key of a stdio server. */
import { z } from 'zod'
import { isInstallSetting, readLauncherCommand } from '../../model/server/launcher-command.ts'
import {
  installTimeoutMsDefault,
  isPackageDigest,
  packageReference,
  refersToPackage,
  type PackageSettings,
} from '../../model/server/package.ts'
import { installObstacleOf, isBuildSetting, readProjectCommand } from '../../model/server/project-command.ts'
import { sha256Hex } from '../../std/hash.ts'
import { flag, optionalText, structure, textList, wholeNumber } from '../keys.ts'
import type { ServerConfig } from '../server-schema.ts'
import type { Source } from '../source.ts'
import { hostList } from './sandbox.ts'

const settings = z.strictObject({
  installHosts: textList({ about: 'hosts that a sandboxed install may reach, and the server may not', ...hostList }),
  timeoutMs: wholeNumber({
    default: installTimeoutMsDefault,
    unit: 'ms',
    min: 1000,
    max: 86_400_000,
    about: 'time allowed for the install',
  }),
  upload: optionalText({
    about: 'digest of an uploaded archive, in whose copy the command runs; in a file for apply, also a folder',
    expected: 'the 64 hex digits that an upload has returned; only "quorate apply" takes a folder here',
    test: isPackageDigest,
  }),
  include: textList({
    about: 'paths in the uploaded folder to send although Git ignores them, or they are .env files',
    expected: 'a list of relative paths inside the uploaded folder, such as [build]',
    test: (text) => /^[^/\0][^\0]*$/.test(text) && !text.split('/').includes('..'),
  }),
  install: flag({ default: false, about: "install the upload's dependencies once, with uv or npm, and store them" }),
})

function withoutUnset({ upload, include, install, ...rest }: z.output<typeof settings>): PackageSettings {
  return {
    ...rest,
    ...(upload !== null && { upload }),
    ...(include.length > 0 && { include }),
    ...(install && { install }),
  }
}

const fromFlag = (value: unknown): unknown => (value === true ? {} : value === false ? null : value)

export const packageKey = structure(z.preprocess(fromFlag, settings.transform(withoutUnset).nullable()).default(null), {
  about: 'install what npx or uvx names once, and keep it with the version',
  expected: 'true, false or a map such as {installHosts: [github.com], timeoutMs: 900000}',
})

export function checkPackage(path: readonly string[], server: ServerConfig, source: Source): void {
  const { package: given, command, args, cwd, env } = server
  for (const key of ['args', 'env'] as const)
    if (given?.upload === undefined && refersToPackage(server[key]))
      source.reject(
        [...path, key],
        `${packageReference} is the directory of an upload; upload the code, or write a path`,
      )
  if (given === null || command === null) return
  if (given.install) {
    const obstacle = given.upload === undefined ? 'needs an upload' : installObstacleOf({ command, args, cwd, env })
    if (obstacle !== null)
      source.reject(
        [...path, 'package', 'install'],
        `${obstacle}; to do without it, use --no-install or install: false`,
      )
  } else if (given.upload === undefined) {
    const read = readLauncherCommand(command, args)
    if (typeof read === 'string') source.reject([...path, 'package'], `${read}; to run it as it is, set package: false`)
  } else if (cwd?.split('/').includes('..'))
    source.reject([...path, 'cwd'], 'must not lead out of the uploaded directory; remove ".."')
}

/**
 * The settings. A package to install gets a `recipe`: a hash of everything in the entry that affects the install, such
 * as the package's name and the installer's options. Credentials in URLs are left out of it.
 */
export function packageSettingsOf(server: ServerConfig): PackageSettings | null {
  const { package: given, env } = server
  const asked = given === null ? null : given.upload === undefined ? launcherRecipe(server) : uploadRecipe(server)
  if (given === null || asked === null) return given
  const sources = Object.entries(env).filter(
    ([name]) => isInstallSetting(name) || (given.install && isBuildSetting(name)),
  )
  const text = JSON.stringify([...asked, sources.sort(([a], [b]) => (a < b ? -1 : 1))])
  return { ...given, recipe: sha256Hex(text.replaceAll(/\/\/[^/"]*@/g, '//')) }
}

function launcherRecipe({ command, args }: ServerConfig): unknown[] | null {
  const read = readLauncherCommand(command ?? '', args)
  if (typeof read === 'string') return null
  return [command, read.specs, read.options, read.program, read.installer === 'uv' ? read.runtimeOption : null]
}

function uploadRecipe({ package: given, command, args, cwd }: ServerConfig): unknown[] | null {
  if (!given?.install) return null
  const read = readProjectCommand({ command: command ?? '', args, cwd })
  return typeof read === 'string' ? null : [command, { ...read, program: null, args: null }]
}
