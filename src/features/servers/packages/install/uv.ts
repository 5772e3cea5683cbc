/**
 * Installs by running the entry's own uvx command, with Python in place of the server. The package is the environment
 * that uvx has made, which is relocatable. The archive leaves out the links to this machine's Python and the file that
 * names it, and each copy gets them for the Python of its own node.
 */
import { lstatSync, readdirSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import { isRegistryToken, withoutUrlCredentials } from '../../../../model/secrets.ts'
import { findOnPath } from '../../../../process/sandbox/support.ts'
import { withheldSecret, yieldsTo } from '../../../../process/site/settings.ts'
import type { UvSite } from '../../../../process/site/uv.ts'
import { pythonKind } from '../runtime.ts'
import { urlCredentialsIn, type Installed, type Installer } from './installer.ts'
import { failure, type Workspace } from './workspace.ts'

/** `interpreter` is set for a further build of a package. Otherwise uvx chooses one. */
export function uvInstaller(workspace: Workspace, site: UvSite, interpreter: string | null): Installer {
  const { home, cache, cacheAsSeen, subject } = workspace
  const { specs, options, runtimeOption } = subject.command
  const env = uvVariablesFor(workspace, site)
  let python = ''

  return {
    async resolve(earlier, { signal, onChosen }) {
      const { command, args: words } = subject.link
      const asked = interpreter ?? runtimeOption
      const pins = path.join(home, 'pins.txt')
      if (earlier !== null) writeFileSync(pins, earlier, { flag: 'wx' })
      const args = [
        path.basename(command) === 'uv' ? words.slice(0, 2) : [],
        ['--isolated', ...options],
        asked === null ? [] : [`--python=${asked}`],
        earlier === null ? [] : [`--constraints=${pins}`],
        specs.map((spec, index) => `${index === 0 ? '--from' : '--with'}=${spec}`),
        ['python', '-I', '-S', '-c', 'import sys; print(sys.executable)'],
      ].flat()
      const onLine = (line: string): void => {
        if (/^Resolved \d+ package/.test(line)) onChosen()
      }
      const environment = path.resolve((await workspace.run(command, args, env, signal, onLine)).trim(), '../..')
      const frozen = await workspace.run(
        workspace.installer,
        ['pip', 'freeze', '--no-config', `--python=${environment}`],
        env,
        signal,
      )
      const place = environment.replace(cacheAsSeen, () => cache)
      workspace.adopt(place)
      python = pythonVersionIn(workspace.read('pyvenv.cfg'))
      return withoutUrlCredentials(frozen)
    },

    async install() {
      return {
        ...mainOf(workspace, `lib/python${python}/site-packages`),
        python,
        kind: pythonKind(python),
        directories: {},
        leaveOut: isOfThisMachine,
      }
    },
  }
}

export const pythonVersionIn = (pyvenv: string | null): string =>
  /^version(?:_info)? *= *(\d+\.\d+)/m.exec(pyvenv ?? '')?.[1] ?? ''

/** Whether a file of an environment names this machine's Python, or belongs to the install. */
export const isOfThisMachine = (file: string): boolean => /^(?:pyvenv\.cfg|\.lock|bin\/python[\d.]*)$/.test(file)

/**
 * The variables of every run of uv. Also notes the credentials among them. `foreignIndexes` are the names of indexes
 * that an upload defines. uv finds a password by an index's name, so the node's passwords for those are left out.
 */
export function uvVariablesFor(
  workspace: Workspace,
  site: UvSite,
  foreignIndexes: readonly string[] = [],
): Record<string, string> {
  const { cacheAsSeen, settings, tokens, subject } = workspace
  const { specs, options } = subject.command
  const foreign = foreignIndexes.map((name) => `UV_INDEX_${name.toUpperCase().replaceAll(/[^A-Z\d]/g, '_')}`)
  const isWithheld = (name: string): boolean => foreign.includes(name.replace(/_(?:USERNAME|PASSWORD)$/, ''))
  // A sandbox passes on the node's settings by itself, and a build's code must not see their credentials there.
  const fromNode = subject.server.sandbox ? [] : nodeVariablesFor(workspace, site).filter(([name]) => !isWithheld(name))
  const fromEntry = Object.entries(subject.link.env).filter(([name]) => name.startsWith('UV_') && isRegistryToken(name))
  const env: Record<string, string> = {
    ...(Object.fromEntries([...fromNode, ...fromEntry]) as Record<string, string>),
    ...settings,
    UV_CACHE_DIR: cacheAsSeen,
    UV_NO_CACHE: '0',
    UV_LINK_MODE: 'copy',
    UV_COMPILE_BYTECODE: '1',
    UV_SHOW_RESOLUTION: '1',
    UV_NO_PROGRESS: '1',
    // An archive has no times, so bytecode that is checked by time would be compiled again in every copy.
    PYC_INVALIDATION_MODE: 'CHECKED_HASH',
    ...(subject.server.sandbox && { UV_PYTHON_DOWNLOADS: 'never' }),
  }
  for (const [name, value] of Object.entries(env)) if (name.endsWith('_PASSWORD')) tokens.add(value)
  for (const token of [...specs, ...options, ...Object.values(env)].flatMap(urlCredentialsIn)) tokens.add(token)
  return env
}

/** With these, uv finds the node's files by itself. */
function nodeVariablesFor({ settings, warnings }: Workspace, site: UvSite): [string, string | undefined][] {
  for (const name of site.secretVariables) warnings.add(withheldSecret('uv', name))
  const isNeeded = (name: string): boolean =>
    /^XDG_(?:CONFIG_(?:HOME|DIRS)|DATA_HOME)$/.test(name) || (name.startsWith('UV_') && isRegistryToken(name))
  return [
    ...Object.entries(process.env).filter(([name]) => isNeeded(name)),
    ...Object.entries({ ...site.places, ...site.variables }).filter(([name]) => !yieldsTo(settings, name)),
  ]
}

const normalized = (name: string): string => name.toLowerCase().replaceAll(/[-_.]+/g, '-')

/** As uvx finds it: in the environment, and if `--from` has named the package, also on the node. */
function programOf({ code, subject }: Workspace, asked: string, name: string): string | null {
  if (asked.includes('/')) return asked
  const isOwnName = normalized(asked) === name
  const own = (isOwnName ? [asked, name] : [asked]).find((each) =>
    lstatSync(`${code}/bin/${each}`, { throwIfNoEntry: false }),
  )
  // Another node may have another version, and a build for that.
  if (own !== undefined) return /^python3\.\d+$/.test(own) ? 'bin/python' : `bin/${own}`
  const isOnNode = findOnPath(asked, process.env['PATH'] ?? '', '/') !== null
  return !isOwnName && (isOnNode || 'PATH' in subject.link.env) ? asked : null
}

function mainOf(workspace: Workspace, site: string): Pick<Installed, 'name' | 'version' | 'program' | 'own'> {
  const { specs, program: asked } = workspace.subject.command
  const distributions = readdirSync(path.join(workspace.code, site)).flatMap((folder) => {
    const [, name, version = ''] = /^(.+)-([^-]+)\.dist-info$/.exec(folder) ?? []
    if (name === undefined) return []
    const files = (workspace.read(`${site}/${folder}/RECORD`) ?? '').split('\n').map((line) => line.split(',')[0] ?? '')
    const programs = files.flatMap((file) => /^(?:\.\.\/)+bin\/([^/]+)$/.exec(file)?.[1] ?? [])
    return [
      { name: normalized(name), version, files, programs, isFromUrl: files.includes(`${folder}/direct_url.json`) },
    ]
  })
  const named = normalized(/^[\w.-]*/.exec(specs[0] ?? '')?.[0] ?? '')
  const main = distributions.find(({ name }) => name === named) ?? distributions.find(({ isFromUrl }) => isFromUrl)
  if (main === undefined) throw failure('uv has not installed the package that the command names')
  const { name, version, files, programs } = main
  const program = programOf(workspace, asked ?? name, name)
  if (program === null) {
    const remedy = `; it has ${programs.join(', ')}, so use "uvx --from ${name} ${programs[0]}"`
    throw failure(`${name} ${version} has no program ${asked ?? name}${programs.length === 0 ? '' : remedy}`)
  }
  const [top] = files.flatMap((file) => /^(\w+)\/__init__\.py$/.exec(file)?.[1] ?? [])
  return { name, version, program, own: top === undefined ? null : `${site}/${top}` }
}
