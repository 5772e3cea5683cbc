/**
 * Installs with uv, into a relocatable virtual environment. The archive leaves out the links to this machine's Python and the file
 * that names it, and each copy gets them for the Python of its own node.
 */
import { readdirSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import { isRegistryToken } from '../../../../model/launcher-command.ts'
import { pythonKind } from '../runtime.ts'
import { urlCredentialsIn, withoutUrlCredentials, type Installed, type Installer } from './installer.ts'
import { failure, type Workspace } from './workspace.ts'

/** `interpreter` is set for a further build of a package. Otherwise uv chooses one, as uvx would. */
export function uvInstaller(workspace: Workspace, interpreter: string | null): Installer {
  const { code, home, settings, tokens, subject } = workspace
  const { specs, options, runtimeOption } = subject.command
  const isIndex = (name: string): boolean =>
    /^UV_(?:DEFAULT_INDEX|INDEX|(?:EXTRA_)?INDEX_URL|INDEX_\w+_(?:USERNAME|PASSWORD))$/.test(name)
  // A sandbox finds the node's indexes by itself, and a build's code must not see their credentials there.
  const fromNode = subject.server.sandbox ? [] : Object.entries(process.env).filter(([name]) => isIndex(name))
  const fromEntry = Object.entries(subject.link.env).filter(([name]) => name.startsWith('UV_') && isRegistryToken(name))
  const env: Record<string, string> = {
    ...(Object.fromEntries([...fromNode, ...fromEntry]) as Record<string, string>),
    ...settings,
    UV_CACHE_DIR: path.join(home, 'uv-cache'),
    UV_NO_PROGRESS: '1',
    // An archive has no times, so bytecode that is checked by time would be compiled again in every copy.
    PYC_INVALIDATION_MODE: 'CHECKED_HASH',
    ...(subject.server.sandbox && { UV_PYTHON_DOWNLOADS: 'never' }),
  }
  for (const [name, value] of Object.entries(env)) if (name.endsWith('_PASSWORD')) tokens.add(value)
  for (const token of [...specs, ...options, ...Object.values(env)].flatMap(urlCredentialsIn)) tokens.add(token)
  const write = (name: string, text: string): string => {
    writeFileSync(path.join(home, name), text, { flag: 'wx' })
    return path.join(home, name)
  }
  const pip = (verb: string, args: readonly string[], signal: AbortSignal): Promise<string> =>
    workspace.run(['pip', verb, `--python=${code}/bin/python`, ...options, ...args], env, signal)
  let [python, lock] = ['', '']

  return {
    async resolve(earlier, signal) {
      const asked = interpreter ?? runtimeOption
      const choice = asked === null ? [] : [`--python=${asked}`]
      await workspace.run(['venv', '--relocatable', '--no-project', '--allow-existing', ...choice, code], env, signal)
      python = /^version(?:_info)? *= *(\d+\.\d+)/m.exec(workspace.read('pyvenv.cfg') ?? '')?.[1] ?? ''
      const pins = earlier === null ? [] : [`--constraints=${write('pins.txt', earlier)}`]
      const wanted = write('wanted.txt', specs.join('\n'))
      lock = await pip('compile', ['--no-header', '--no-annotate', ...pins, wanted], signal)
      return withoutUrlCredentials(lock)
    },

    async install(_onStep, signal) {
      const requirements = `--requirements=${write('lock.txt', lock)}`
      await pip('install', ['--no-deps', '--compile-bytecode', '--link-mode=copy', requirements], signal)
      return {
        ...mainOf(workspace, `lib/python${python}/site-packages`),
        python,
        kind: pythonKind(python),
        directories: {},
        leaveOut: (file) => /^(?:pyvenv\.cfg|\.lock|bin\/python[\d.]*)$/.test(file),
      }
    },
  }
}

const normalized = (name: string): string => name.toLowerCase().replaceAll(/[-_.]+/g, '-')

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
  const program = asked ?? name
  if (program !== 'python' && !distributions.some((each) => each.programs.includes(program))) {
    const remedy = `; it has ${programs.join(', ')}, so use "uvx --from ${name} ${programs[0]}"`
    throw failure(`${name} ${version} has no program ${program}${programs.length === 0 ? '' : remedy}`)
  }
  const [top] = files.flatMap((file) => /^(\w+)\/__init__\.py$/.exec(file)?.[1] ?? [])
  return { name, version, program: `bin/${program}`, own: top === undefined ? null : `${site}/${top}` }
}
