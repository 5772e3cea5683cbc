/** The entry that runs a container image. */
import type { Settings } from './settings.ts'

export type Container = {
  readonly image: string
  /** Options of `docker run`. */
  readonly options: readonly string[]
  readonly env: Readonly<Record<string, string>>
  /** Variables that the caller sets itself. */
  readonly provided: readonly string[]
  readonly args: readonly string[]
}

export const containerNote =
  'its image runs with "docker run", which cannot work from a sandbox; the nodes need Docker and registry.allowCommands: true'

/** The common options of `docker run` that take no value. */
export const isDockerFlag = (name: string): boolean => /^(?:-i|--interactive|--rm|--init|--read-only)$/.test(name)

/** These would change the docker command itself. */
const isDockerVariable = (name: string): boolean => /^(?:PATH|HOME|DOCKER_\w+|\w+_proxy)$/i.test(name)

export function containerEntry(given: Container, settings: Settings): Record<string, unknown> {
  const { image, provided, args } = given
  if (!/^[a-z\d][\w./:@-]*$/i.test(image))
    throw settings.invalid(`${JSON.stringify(image)} is not the name of an image`)
  const env = { ...given.env }
  const options: string[] = []
  // Many files repeat parts of the command. A value moves to `env`, because other users of a machine can read
  // arguments.
  const words = given.options.filter((word) => !['run', '-i', '--interactive', '--rm', image].includes(word))
  for (let word = words.shift(); word !== undefined; word = words.shift()) {
    if (word !== '-e' && word !== '--env') options.push(word)
    else {
      const [name = '', value] = (words.shift() ?? '').split(/=(.*)/s)
      if (value !== undefined) env[name] = value
    }
  }
  const names = [...new Set([...Object.keys(env), ...provided])].map((name) => settings.literal(name))
  const passed = names.flatMap((name) => ['-e', isDockerVariable(name) && name in env ? `${name}=${env[name]}` : name])
  return {
    command: 'docker',
    args: ['run', '-i', '--rm', ...options, ...passed, image, ...args],
    env: Object.fromEntries(Object.entries(env).filter(([name]) => !isDockerVariable(name))),
    sandbox: false,
  }
}
