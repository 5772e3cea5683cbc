/**
 * Bundles `src/` into a few files in `dist/`, because loading a thousand modules would dominate a node's start.
 * `build.ts [FOLDER]` builds another checkout. Types are not checked here.
 */
import { createHash } from 'node:crypto'
import { readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { mkdtemp, readFile } from 'node:fs/promises'
import path from 'node:path'
import { build, type BuildOptions } from 'esbuild'
import { buildIdFile } from '../src/cli/replaced-program.ts'
import { buildDashboard } from './build-dashboard.ts'
import { writeInventory } from './build-inventory.ts'
import { buildScripts } from './build-scripts.ts'
import { callOnFirstUse, loadOnFirstUse } from './build-plugins.ts'
import { replaceFiles } from './lib/replace-files.ts'

/** Output name to source file. Configuration files refer to the `demo/` paths, so those are public. */
const entryPoints = {
  'library/index': 'src/index.ts',
  'library/fastmcp': 'src/library/fastmcp/index.ts',
  'library/fastmcp-modules': 'src/library/fastmcp/modules.ts',
  'demo/dice': 'examples/servers/dice.ts',
  'demo/files': 'examples/servers/files.ts',
  'demo/guard': 'examples/servers/guard.ts',
  'demo/sql': 'examples/servers/sql.ts',
  'demo/sql-worker': 'examples/servers/sql-worker.ts',
}

const root = path.resolve(process.argv[2] ?? path.join(import.meta.dirname, '..'))
// `.ci/run` builds once, and then names the checkout here.
if (process.env['QUORATE_BUILT'] === root) process.exit(0)
// A cluster may be running from `dist/`, and loads some files on first use. So the build is made beside it.
const dist = await mkdtemp(path.join(root, '.dist-'))
process.once('exit', () => rmSync(dist, { recursive: true, force: true }))
process.once('SIGINT', () => process.exit(130))
// The library shares `dependencies` with the program that imports it. All other imports are bundled.
const manifest = JSON.parse(await readFile(path.join(root, 'package.json'), 'utf8')) as { dependencies: object }
const external = Object.keys(manifest.dependencies)
const common = {
  absWorkingDir: root,
  outdir: dist,
  bundle: true,
  external,
  platform: 'node',
  target: 'node26.15',
  // V8 keeps the source in memory, at twice the size if one comment is not Latin-1. Names stay, for stack traces.
  minifyWhitespace: true,
  lineLimit: 160,
  legalComments: 'external',
  sourcemap: true,
  sourcesContent: false,
  metafile: true,
  logLevel: 'warning',
} satisfies BuildOptions
const vendored = [
  // Every command sends a request, and loading all of undici would cost it half as much CPU again.
  loadOnFirstUse('undici', '../vendor/undici.cjs', {
    Client: 'undici/lib/dispatcher/client.js',
    buildConnector: 'undici/lib/core/connect.js',
  }),
  callOnFirstUse(/expressions[/\\]for-config\.ts$/, 'expressionProblem', '../vendor/expressions.cjs'),
  callOnFirstUse(/printers[/\\]table\.ts$/, 'tableText', '../vendor/table.cjs'),
]
const modules = {
  ...common,
  format: 'esm',
  // The default entry point is a UMD module whose imports a bundler cannot follow.
  alias: { 'jsonc-parser': 'jsonc-parser/lib/esm/main.js' },
  plugins: [...vendored, loadOnFirstUse('ws'), loadOnFirstUse('pino')],
  // For packages in CommonJS.
  banner: { js: `import { createRequire } from 'node:module'; const require = createRequire(import.meta.url);` },
} satisfies BuildOptions
const [dashboard, scripts, ...bundles] = await Promise.all([
  buildDashboard(root, dist),
  buildScripts({ ...modules, plugins: vendored }),
  // Chunks are as deep as the programs, so that the same relative paths work in both.
  // An older Node.js must be able to parse the library, or it would not get to the check of its version.
  build({ ...modules, entryPoints, splitting: true, chunkNames: 'shared/[name]-[hash]', supported: { using: false } }),
  build({
    ...modules,
    entryPoints: {
      'documents/worker': 'src/config/document/worker.ts',
      'documents/openapi': 'src/features/servers/apis/openapi/worker.ts',
      'documents/api-body': 'src/mcp/upstream/api/body-worker.ts',
      // One file, because a sandbox shows it without its folder.
      'sandbox/listen-adapter': 'src/mcp/upstream/listen/adapter.ts',
      'documents/policies': 'src/features/security/policies/worker.ts',
    },
  }),
  build({
    ...common,
    entryPoints: {
      'vendor/undici': 'undici',
      'vendor/table': 'src/cli/printers/table.ts',
      'vendor/expressions': 'src/expressions/for-config.ts',
    },
    format: 'cjs',
    outExtension: { '.js': '.cjs' },
  }),
])
writeInventory(root, dist, [dashboard, ...scripts, ...bundles.map(({ metafile }) => metafile)])
writeFileSync(path.join(dist, 'cli', buildIdFile), `${hashOfFiles(dist)}\n`)
replaceFiles(dist, path.join(root, 'dist'))

/** Source maps are left out, because a node does not load them. */
function hashOfFiles(folder: string): string {
  const hash = createHash('sha256')
  for (const name of readdirSync(folder, { recursive: true, encoding: 'utf8' }).sort()) {
    const file = path.join(folder, name)
    if (!name.endsWith('.map') && statSync(file).isFile()) hash.update(name).update(readFileSync(file))
  }
  return hash.digest('hex')
}
