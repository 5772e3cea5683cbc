/**
 * The node's settings of npm, as `npm config list` reports them. npm hides credentials there, and whatever looks like
 * one, so those values come from the file that it names.
 */
import path from 'node:path'
import type { Environment } from '../../net/http-client/proxy-settings.ts'
import { readHead } from '../sandbox/real-path.ts'
import { settingsBytesMax, type Site } from './ask.ts'
import { expanded, listSeparator, npmVariables, only, parseIni, type NpmSettings } from './npmrc.ts'
import { holdsSecret, urlTokensIn } from '../../model/secrets.ts'

export type NpmSite = {
  readonly tool: 'npm'
  /** The files that have settings, and those that were ignored because the server can write to them. */
  readonly files: readonly string[]
  readonly ignored: readonly string[]
  /** All that the files and variables say, with their references to variables. */
  readonly written: NpmSettings
  /** What any install may see. A URL may still contain a password, or one of `urlTokens`. */
  readonly settings: NpmSettings
  readonly urlTokens: readonly string[]
  /** The node's own directories and files of npm. */
  readonly places: NpmSettings
  /** Settings that look like secrets, other than a registry's credentials. */
  readonly secrets: NpmSettings
  /**
   * What npm needs in order to find a key: a file in its usual places, the node's working directory, or the node's
   * variables.
   */
  readonly origins: ReadonlyMap<string, Origin>
  /** Where the global packages are. */
  readonly prefix: string
}

type Origin = 'file' | 'project' | 'variable'

/** These describe one run of npm, such as the `npx` or `npm start` that has started the node. */
const invocationKey =
  /^(?:package|call|global|location|workspaces?|include-workspace-root|(?:local|global)-prefix|user-agent|npm-version|init[-.].*|argv|json|long|loglevel|dry-run|package-lock-only)$/
const placeKey =
  /^(?:prefix|cache|tmp|devdir|userconfig|globalconfig|globalignorefile|(?:logs|(?:virtual-)?store|cache|state|global(?:-bin)?)-dir)$/
const credentialKey = /^(?:\/\/|_|-auth)|^(?:username|password|email|otp|key|cert|keyfile|certfile)$/

const nodePrefix = path.resolve(process.execPath, '../..')

export const isRegistryKey = (key: string): boolean => /^(?:@.+:)?registry$/.test(key)
export const isProxyKey = (key: string): boolean => /^(?:https?-)?proxy$/.test(key)

/**
 * `file` is null for variables and defaults. A value that npm hides is empty or has `***`. Overridden keys are left
 * out.
 */
type Level = { readonly name: string; readonly file: string | null; readonly values: Map<string, string> }

/** The flag with which npm passes over a level. One level can name the file of the next, so npm is then asked again. */
const skipping: Readonly<Record<string, string>> = {
  project: '--location=global',
  user: '--userconfig=/dev/null/user',
  global: '--globalconfig=/dev/null/global',
}

export async function npmSiteOf(site: Site): Promise<NpmSite> {
  const { env, isUntrusted } = site
  const ignored: string[] = []
  // npm creates its cache at every start, and a sandbox has no use for the node's.
  const flags = site.isForSandbox ? ['--cache=/dev/null'] : []
  for (;;) {
    const levels = await levelsOf(site, flags)
    const { name = '', file } = levels.findLast((level) => level.file !== null && isUntrusted(level.file)) ?? {}
    const flag = skipping[name]
    if (!file || flag === undefined || flags.includes(flag)) return { ...describe(levels, env), ignored }
    ignored.push(file)
    flags.push(flag)
  }
}

/** The least important comes first. */
async function levelsOf({ ask, env }: Site, flags: readonly string[]): Promise<Level[]> {
  if (ask === null) return usualLevels(env).filter(({ name }) => !flags.includes(skipping[name] ?? ''))
  const args = ['config', 'list', '--long', '--json=false', '--loglevel=error', '--no-update-notifier', ...flags]
  const quiet = ['--logs-max=0', '--logs-dir=/dev/null', '--timing=false']
  // Some releases refuse the command in a workspace of a project.
  const { stdout } = await ask([...args, ...quiet]).catch(() => ask([...args, ...quiet, '--workspaces=false']))
  const levels: Level[] = []
  for (const section of stdout.split(/^(?=; ")/m)) {
    const [, name, source = ''] = /^; "(\w+)" config from (.*)/.exec(section) ?? []
    if (name === undefined || name === 'cli') continue
    const lines = Array.from(section.matchAll(/^([^;\s].*?) = (.*)$/gm))
    const values = new Map(lines.map(([, key = '', shown = '']) => [key, valueOf(shown)]))
    levels.push({ name, file: path.isAbsolute(source) ? source : null, values })
  }
  if (levels.length === 0) throw new Error('"npm config list" has listed no settings')
  return levels
}

function valueOf(shown: string): string {
  try {
    const values = [JSON.parse(shown) as unknown].flat().filter((each) => typeof each !== 'object')
    return values.join(listSeparator)
  } catch {
    return ''
  }
}

/** For a node without an npm that it can ask. */
function usualLevels(env: Environment): Level[] {
  const { userconfig = path.join(env['HOME'] ?? '/', '.npmrc') } = npmVariables(env)
  const { prefix = env['PREFIX'] || nodePrefix, globalconfig = path.join(prefix, 'etc/npmrc') } = npmVariables(env)
  return Object.entries({ global: globalconfig, user: userconfig, project: path.resolve('.npmrc'), env: null })
    .map(([name, file]) => ({
      name,
      file,
      values: new Map(Object.keys(writtenIn(file, env)).map((key) => [key, ''])),
    }))
    .filter(({ values }) => values.size > 0)
}

function writtenIn(file: string | null, env: Environment): NpmSettings {
  return file === null ? npmVariables(env) : parseIni(readHead(file, settingsBytesMax))
}

function describe(levels: readonly Level[], env: Environment): Omit<NpmSite, 'ignored'> {
  const written: Record<string, string> = {}
  const effective: Record<string, string> = {}
  const origins = new Map<string, Origin>()
  for (const { name, file, values } of levels.filter((level) => level.name !== 'default')) {
    const texts = writtenIn(file, env)
    const filled = expanded(texts, env)
    Object.assign(written, texts)
    for (const [key, shown] of values) {
      const value = shown === '' || shown.includes('***') ? (filled[key] ?? shown) : shown
      // npx exports its own answer, and the path of its own node-gyp, to the program that it starts.
      const isExported = key === 'yes' || (key === 'node-gyp' && value.includes('/node_modules/node-gyp/'))
      if (value === '' || (file === null && isExported)) continue
      effective[key] = value
      const isVariable = file === null || texts[key]?.includes('${') === true
      origins.set(key, isVariable ? 'variable' : name === 'project' ? name : 'file')
    }
  }
  if (env['PREFIX'] && !origins.has('prefix')) origins.set('prefix', 'variable')
  const general = only(effective, (key) => ![invocationKey, placeKey, credentialKey].some((keys) => keys.test(key)))
  const isSecret = (key: string, value: string): boolean => !isRegistryKey(key) && holdsSecret(key, value, env)
  const usualPrefix = levels.find(({ name }) => name === 'default')?.values.get('prefix')
  return {
    tool: 'npm',
    files: levels.flatMap(({ file }) => file ?? []),
    written,
    settings: only(general, (key, value) => !isSecret(key, value)),
    urlTokens: Object.values(only(general, isRegistryKey)).flatMap((url) => urlTokensIn(url, env)),
    places: { ...(env['PREFIX'] && { prefix: env['PREFIX'] }), ...only(effective, (key) => placeKey.test(key)) },
    secrets: only(general, isSecret),
    origins,
    prefix: effective['prefix'] ?? usualPrefix ?? nodePrefix,
  }
}
