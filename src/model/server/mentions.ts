/** Finds the hosts, ports and paths that an entry's `args` and `env` mention. A mention grants nothing. */
import { hostAndPortOf, type HostAndPort } from '../hosts.ts'

export type Mentioning = {
  readonly args: readonly string[]
  readonly env: Readonly<Record<string, string | undefined>>
}

const portsByScheme: Readonly<Record<string, number>> = {
  http: 80,
  ws: 80,
  https: 443,
  wss: 443,
  ssh: 22,
  ldap: 389,
  mssql: 1433,
  sqlserver: 1433,
  oracle: 1521,
  mqtt: 1883,
  mysql: 3306,
  mariadb: 3306,
  nats: 4222,
  postgres: 5432,
  postgresql: 5432,
  amqps: 5671,
  amqp: 5672,
  redis: 6379,
  rediss: 6379,
  bolt: 7687,
  neo4j: 7687,
  mqtts: 8883,
  mongodb: 27_017,
}
const databasePorts = ['1433', '1521', '3306', '5432', '6379', '27017']

const host = String.raw`(\[[\da-f:.]+\]|[\w-]+(?:\.[\w-]+)*)`
const url = new RegExp(String.raw`\b([a-z][a-z\d]*)(?:\+\w+)?://(?:[^\s/]*@)?${host}(:\d+)?`, 'gi')
const hostWithPort = new RegExp(String.raw`(?<=^|[\s=,;@/("'])${host}:(\d{1,5})(?=$|[\s,;/?)"'])`, 'gi')
const hostSetting = new RegExp(String.raw`(?:^|[\s;])([\w-]*?)(?:host(?:name)?|server)[= ]${host}(?=$|[\s;])`, 'gi')
const textLengthMax = 2048
const hostSettingsMax = 16
const hostsMax = 256

/** Covers URLs, `host:port`, and pairs of settings such as `PGHOST` and `PGPORT` or `--host` and `--port`. */
export function mentionedHosts({ args, env }: Mentioning): HostAndPort[] {
  const variables = Object.entries(env).map(([name, value = '']) => `${name}=${value}`.slice(0, textLengthMax))
  const words = args.map((arg) => arg.slice(0, textLengthMax))
  const texts = [...variables, ...words.map((word, index) => `${word} ${words[index + 1] ?? ''}`)]
  const portsOf = (prefix: string): string[] => {
    const setting = new RegExp(String.raw`(?:^|[\s;])${prefix}port[= ](\d{1,5})\b`, 'i')
    const named = texts.flatMap((text) => setting.exec(text)?.[1] ?? [])
    return named.length > 0 ? named : databasePorts
  }
  const found = texts.flatMap((text) => [
    ...[...text.matchAll(url)].flatMap(([, scheme = '', name, port]) => {
      const usual = Object.hasOwn(portsByScheme, scheme) ? `:${portsByScheme[scheme]}` : undefined
      return (port ?? usual) === undefined ? [] : [`${name}${port ?? usual}`]
    }),
    ...[...text.matchAll(hostWithPort)].map(([whole]) => whole),
  ])
  const settings = texts.flatMap((text) => [...text.matchAll(hostSetting)]).slice(0, hostSettingsMax)
  const paired = settings.flatMap(([, prefix = '', name]) => portsOf(prefix).map((port) => `${name}:${port}`))
  // URL parsing would take a time such as 12:30 for an address.
  const valid = [...new Set([...found, ...paired])]
    .slice(0, hostsMax)
    .filter((each) => !/^\d+:/.test(each) && URL.canParse(`http://${each}`))
  return valid.map((each) => hostAndPortOf(`http://${each}`))
}

/** Such a host would lead around the sandbox's filter, or serves only the install. */
const notOfTheServer = /proxy|registry|index/i
const urlHosts = /(?<![\w+])(?!git\+)([a-z][a-z\d]*)(?:\+\w+)?:\/\/(?:[^\s/]*@)?([^\s/?#;"'@]+)(?=$|[/?#;"']|\s)/gi
const wholeHost = new RegExp(String.raw`^${host}(?::(\d{1,5}))?$`, 'i')

/**
 * The hosts that the entry certainly means the server to use, as patterns of `allowHosts`: those of its URLs, and the
 * values of settings such as `PGHOST` or `--host`. `source` names the place without its text.
 */
export function namedHosts(entry: Mentioning): { pattern: string; source: string }[] {
  const settings = settingsOf(entry)
  const found = settings.flatMap(({ name, value, source }) => {
    const inUrls = [...value.matchAll(urlHosts)].flatMap(([, scheme = '', hosts = '']) => {
      const usual = Object.hasOwn(portsByScheme, scheme) ? String(portsByScheme[scheme]) : undefined
      return hosts.split(',').flatMap((each) => patternOf(each, usual, usual === undefined))
    })
    const portName = name.replace(/host(?:name)?$/i, 'port').toLowerCase()
    const port = settings.find((each) => each.name.toLowerCase() === portName && /^\d{1,5}$/.test(each.value))?.value
    const isHostSetting = /host(?:name)?$/i.test(name) && !/^(?:true|false|\d+)$/i.test(value)
    return [...inUrls, ...(isHostSetting ? patternOf(value, port, false) : [])].map((pattern) => ({ pattern, source }))
  })
  return [...new Map(found.map((each) => [each.pattern, each])).values()].slice(0, hostsMax)
}

/** The variables and arguments that may name a host of the server. An argument's `name` is its option, or empty. */
function settingsOf({ args, env }: Mentioning): { name: string; value: string; source: string }[] {
  return [
    ...Object.entries(env).map(([name, value = '']) => ({ name, value, source: `env.${name}` })),
    ...args.map((arg, at) => {
      const [, name = /^--?[\w-]+$/.exec(args[at - 1] ?? '')?.[0] ?? '', value = arg] =
        /^(--?[\w-]+)=(.*)$/s.exec(arg) ?? []
      return { name, value, source: 'args' }
    }),
  ].filter(({ name, value }) => !notOfTheServer.test(name) && value.length <= textLengthMax)
}

const reference = /\$\{(?!QUORATE_)[^}]*\}/g
const addressName = /(?:ur[il]s?|dsn|host(?:name)?s?|endpoint|addr(?:ess)?|conn(?:ection)?(?:[_-]?str(?:ing)?)?)\}?$/i
/** A NUL stands for a reference. */
// oxlint-disable-next-line no-control-regex
const referenceAsHost = /:\/\/(?:[^\s/]*@)?[^\s/@?#;]*\0[^\s/@?#;]*(?:$|[\s/?#;])|\b(?:host|server)=\0/i

/**
 * The places in which a credential or a variable probably supplies a host, which `namedHosts` cannot see. This is a guess
 * from names, so it may only word a note.
 */
export function placesOfHiddenHosts(entry: Mentioning): string[] {
  const hiding = settingsOf(entry).filter(({ name, value }) => {
    const text = value.replaceAll(reference, '\0')
    if (!text.startsWith('\0')) return referenceAsHost.test(text)
    const isWholeArgument = name === '' && text === '\0' && /^\$\{(?:credential|personal):/.test(value)
    return (
      addressName.test(name) || addressName.test(value) || (isWholeArgument && !/key|token|secret|pass/i.test(value))
    )
  })
  return [...new Set(hiding.map(({ source }) => source))]
}

/** The authority of a URL such as `s3://bucket` or `file://name` is no host, so an unknown scheme needs a port. */
function patternOf(text: string, usualPort: string | undefined, needsPort: boolean): string[] {
  const [, name, port = usualPort] = wholeHost.exec(text) ?? []
  if (name === undefined || (needsPort && port === undefined) || !URL.canParse(`http://${name}:${port ?? 1}`)) return []
  return [hostAndPortOf(`http://${name}`).name + (port === undefined ? '' : `:${Number(port)}`)]
}

/**
 * Paths, absolute or below `~`, that are a whole argument or value, or the value of an option. `source` names the place
 * without its text.
 */
export function mentionedPaths({ args, env }: Mentioning): { path: string; source: string }[] {
  const texts = [
    ...args.map((arg) => ({ text: arg.replace(/^--?[\w-]+=/, ''), source: 'args' })),
    ...Object.entries(env).map(([name, text = '']) => ({ text, source: `env.${name}` })),
  ]
  return texts.flatMap(({ text, source }) => {
    const [, path] = /^(?:(?:file|sqlite):(?:\/\/\/?(?=\/))?)?(~?\/[^\n\0:]+)$/.exec(text) ?? []
    return path === undefined ? [] : [{ path, source }]
  })
}
