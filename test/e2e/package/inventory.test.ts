import { readdirSync } from 'node:fs'
import { minVersion, satisfies } from 'semver'
import { expect, it } from 'vitest'
import { sourceOf } from '../../suites.ts'

const { components } = JSON.parse(sourceOf('dist/sbom.cdx.json'))
const names = new Set(components.map(({ name }) => name))

/** Declared dependencies that only files outside the bundles use, such as types, browser builds and other entry points. */
const unused = {
  '@modelcontextprotocol/sdk':
    'cors cross-spawn eventsource express express-rate-limit json-schema-typed pkce-challenge raw-body zod-to-json-schema',
  '@opentelemetry/otlp-transformer': '@opentelemetry/sdk-logs',
  '@scalar/openapi-upgrader': '@scalar/openapi-types',
  'abstract-level': 'buffer is-buffer',
  ajv: 'require-from-string',
  'classic-level': 'napi-macros',
  level: 'browser-level',
  'level-transcoder': 'buffer',
  pino: 'pino-abstract-transport process-warning real-require',
  strtok3: '@tokenizer/token',
  'thread-stream': 'real-require',
  'token-types': '@tokenizer/token',
}

it('accounts for every dependency of a bundled package, which may have bundled it without a source map', () => {
  const unlisted = {}
  for (const [folder, { version, dependencies = {} }] of Object.entries(
    JSON.parse(sourceOf('package-lock.json')).packages,
  )) {
    const bundled = components.find((each) => folder.endsWith(`node_modules/${each.name}`) && each.version === version)
    const missing = Object.keys(dependencies).filter((name) => !names.has(name))
    if (bundled !== undefined && missing.length > 0) unlisted[bundled.name] = missing.join(' ')
  }
  expect(unlisted).toEqual(unused)
})

it("lists the packages inside another package's bundle, with their own versions", () => {
  const maps = readdirSync('dist/shared').filter((file) => file.endsWith('.map'))
  const map = maps.map((file) => sourceOf(`dist/shared/${file}`)).join()
  const [, version] = /\.pnpm\/ajv@([\d.]+)/.exec(map)
  expect(components.map(({ purl }) => purl)).toContain(`pkg:npm/ajv@${version}`)
  expect([...names]).toEqual(expect.arrayContaining(['tldts-core', '@dagrejs/graphlib', '@cfworker/json-schema']))
})

it('bundles only packages that declare support for the oldest Node.js that Quorate accepts', () => {
  const oldest = minVersion(JSON.parse(sourceOf('package.json')).engines.node)
  expect(components.filter(({ properties }) => properties && !satisfies(oldest, properties[0].value))).toEqual([])
})
