/**
 * Turns the manifest of an MCP bundle (`.mcpb`, formerly `.dxt`) into the entry that runs in an upload of the bundle.
 */
import { z } from 'zod'
import { packageReference } from '../../model/server/package.ts'
import { isObject } from '../../std/is-object.ts'
import type { Settings, Translation } from './settings.ts'

export const isBundleManifest = (document: unknown): boolean =>
  isObject(document) &&
  isObject(document['server']) &&
  ['manifest_version', 'dxt_version'].some((key) => key in document)

const scalar = z.union([z.string(), z.number(), z.boolean()]).transform(String)
const launch = z.object({ command: z.string(), args: z.array(scalar), env: z.record(z.string(), scalar) }).partial()
const option = z.object({
  type: z.string().default('string'),
  title: z.string().optional(),
  description: z.string().optional(),
  required: z.boolean().optional(),
  sensitive: z.boolean().optional(),
  multiple: z.boolean().optional(),
  default: z.union([scalar, z.array(scalar)]).nullish(),
  min: z.number().optional(),
  max: z.number().optional(),
})
const manifest = z.object({
  name: z.string(),
  version: scalar.default(''),
  server: z.object({
    type: z.string().optional(),
    entry_point: z.string().optional(),
    mcp_config: launch.extend({ platform_overrides: z.record(z.string(), launch).optional() }).default({}),
  }),
  user_config: z.record(z.string(), option).default({}),
  compatibility: z.object({ platforms: z.array(z.string()).optional() }).default({}),
})

const reference = /\$\{([^}]*)\}/g
/**
 * A temporary stand-in for the bundle's directory. The real reference starts with `${`, which `Settings.fill` refuses
 * in the file's text.
 */
const bundleMark = '{bundle}'
/** A desktop's folders mean nothing on a node, so the user has to name one. */
const folders = ['HOME', 'DESKTOP', 'DOCUMENTS', 'DOWNLOADS']

/** `platform` is that of the nodes. */
export function entryFromManifest(document: unknown, settings: Settings, platform: string): Translation {
  const parsed = manifest.safeParse(document)
  const [issue] = parsed.error?.issues ?? []
  if (!parsed.success) throw settings.invalid(`${issue?.path.join('.')}: ${issue?.message}`)
  const { name, version, server, user_config: options, compatibility } = parsed.data
  const config = { ...launchOf(server), ...server.mcp_config, ...server.mcp_config.platform_overrides?.[platform] }
  if (config.command === undefined)
    throw settings.invalid('it names neither server.mcp_config.command nor server.entry_point')
  const values = new Map([
    ['__dirname', [bundleMark]],
    ['/', ['/']],
    ['pathSeparator', ['/']],
  ])
  const fill = (template: string): string =>
    settings.fill(
      template.replace(/(?<=^|[=/])\$\{__dirname\}\\\S*/, (each) => each.replaceAll('\\', '/')),
      reference,
      (key) => {
        if (folders.includes(key))
          return (
            settings.take({
              name: key,
              description: `the directory on the nodes that stands for ${key}`,
              isRequired: true,
            })[0] ?? ''
          )
        const found = values.get(key)
        if (found !== undefined && found.length > 1)
          throw settings.invalid(`${key} has several values, but its place takes one`)
        return found && (found[0] ?? '')
      },
    )
  for (const [key, each] of Object.entries(options))
    values.set(`user_config.${key}`, valuesOf(key, each, settings, fill))
  const whole = (template: string): string[] | undefined =>
    values.get(/^\$\{(user_config\.[^}]*)\}$/.exec(template)?.[1] ?? '')
  const isList = (template: string): boolean => options[template.slice('${user_config.'.length, -1)]?.multiple === true
  const args = (config.args ?? []).flatMap((template) => (isList(template) && whole(template)) || [fill(template)])
  const env = Object.entries(config.env ?? {})
    .filter(([key, template]) => whole(template)?.length !== 0 && template !== `\${${key}}` && !settings.provides(key))
    .map(([key, template]) => [key, fill(template)] as const)
  // The working directory is the copy of the bundle. The program's paths stay relative, so that an upload can be
  // checked for them.
  const relative = (text: string): string => (text.startsWith(bundleMark) ? `.${text.slice(bundleMark.length)}` : text)
  const absolute = (text: string): string => text.replaceAll(bundleMark, () => packageReference)
  const command = relative(fill(config.command))
  const script = command.startsWith('./') ? -1 : args.findIndex((arg) => !arg.startsWith('-'))
  settings.check()
  const paths = Object.entries(options).flatMap(([key, { type }]) =>
    (type === 'directory' || type === 'file') && values.get(`user_config.${key}`)?.length ? [key] : [],
  )
  const { platforms = [platform] } = compatibility
  return {
    // Many systems have no program named python.
    entry: {
      command: command === 'python' ? 'python3' : command,
      args: args.map((arg, at) => absolute(at === script ? relative(arg) : arg)),
      env: Object.fromEntries(env.map(([key, value]) => [key, absolute(value)])),
    },
    notes: [
      `using the manifest of ${name} ${version}`.trim(),
      ...(paths.length > 0
        ? [`${paths.join(', ')} must name paths on the nodes; a sandbox sees them with sandbox.read or sandbox.write`]
        : []),
      ...(command === 'uv' ? ['uv installs its dependencies on each node, at its first start there'] : []),
    ],
    warnings: platforms.includes(platform)
      ? []
      : [`the bundle is made for ${platforms.join(' and ')}, and may not work on ${platform}`],
  }
}

function launchOf({ type, entry_point: program }: z.output<typeof manifest>['server']): z.output<typeof launch> {
  if (program === undefined) return {}
  if (type === 'uv') return { command: 'uv', args: ['run', program] }
  return type === 'node' || type === 'python' ? { command: type, args: [program] } : { command: `./${program}` }
}

function valuesOf(
  name: string,
  given: z.output<typeof option>,
  settings: Settings,
  fill: (text: string) => string,
): string[] {
  const { type, min = -Infinity, max = Infinity } = given
  const written = [given.default ?? (type === 'boolean' ? 'false' : [])].flat().filter((each) => each !== '')
  const isOnDesktop = written.some((each) => folders.some((folder) => each.includes(`\${${folder}}`)))
  const values = settings.take({
    name,
    description: given.description ?? given.title,
    isRequired: given.required === true || isOnDesktop,
    isSecret: given.sensitive,
    isList: given.multiple,
    isBoolean: type === 'boolean',
    defaults: isOnDesktop ? [] : written.map(fill),
  })
  for (const value of settings.given(name).filter((each) => !each.includes('${'))) {
    if (type !== 'number' || (value.trim() !== '' && Number(value) >= min && Number(value) <= max)) continue
    const range = `${given.min === undefined ? '' : ` from ${min}`}${given.max === undefined ? '' : ` up to ${max}`}`
    throw settings.invalid(`${name} must be a number${range}`)
  }
  return values
}
