/** Routes the OTLP exporter through the node's proxy. */
import { readFileSync } from 'node:fs'
import type { Agent } from 'node:http'
import { proxyAgent } from '../../../net/http-client/proxy-agent.ts'
import { proxyFor, type Environment } from '../../../net/http-client/proxy-settings.ts'

/** Empty without a proxy. An agent replaces the exporter's own, so it has to apply the same certificate variables. */
export function collectorAgent(url: string, env: Environment): { httpAgentOptions?: () => Agent } {
  const proxy = proxyFor(url, env)
  if (proxy === null) return {}
  const read = (name: string): Buffer | undefined => {
    const file = env[`OTEL_EXPORTER_OTLP_TRACES_${name}`] || env[`OTEL_EXPORTER_OTLP_${name}`]
    return file ? readFileSync(file) : undefined
  }
  return {
    httpAgentOptions: () =>
      proxyAgent(proxy, url, { ca: read('CERTIFICATE'), cert: read('CLIENT_CERTIFICATE'), key: read('CLIENT_KEY') }),
  }
}
