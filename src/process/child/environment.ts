/** What a stdio server inherits from the environment of its node. */
import { noProxyOf, proxyVariable, type Environment } from '../../net/http-client/proxy-settings.ts'

const proxyVariables = ['http_proxy', 'https_proxy', 'all_proxy']
const inherited: ReadonlySet<string> = new Set([
  'PATH',
  'HOME',
  'USER',
  'LOGNAME',
  'SHELL',
  'TERM',
  'LANG',
  'TMPDIR',
  'TZ',
  'NODE_EXTRA_CA_CERTS',
  'NODE_USE_ENV_PROXY',
  'NODE_USE_SYSTEM_CA',
  'SSL_CERT_FILE',
  'SSL_CERT_DIR',
  'REQUESTS_CA_BUNDLE',
  'CURL_CA_BUNDLE',
])

/** The environment of a stdio server. The node's other variables may hold secrets and are not passed on. */
export function childEnvironment(node: Environment, configured: Environment): Environment {
  const env = Object.fromEntries(Object.entries(node).filter(([name]) => inherited.has(name) || name.startsWith('LC_')))
  const noProxy = noProxyOf(node).join(',')
  const hasProxy = proxyVariables.some((name) => proxyVariable(node, name) !== '')
  const source: Environment = hasProxy ? { ...node, no_proxy: noProxy, NO_PROXY: noProxy } : node
  for (const name of [...proxyVariables, 'no_proxy']) {
    const spellings = [name, name.toUpperCase()]
    // An inherited spelling could override the one that the server's entry sets.
    if (spellings.some((spelling) => spelling in configured)) continue
    for (const spelling of spellings) if (source[spelling] !== undefined) env[spelling] = source[spelling]
  }
  return { ...env, ...configured }
}
