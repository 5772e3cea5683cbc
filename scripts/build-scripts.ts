/**
 * Builds the CLI, the stdio bridge and the consensus thread. Each is one script that std/code-cache.ts can load, and a
 * small loader beside it. A script contains the JavaScript of its dependencies too, because finding and compiling their
 * files would dominate a start.
 */
import { readFile, writeFile } from 'node:fs/promises'
import path from 'node:path'
import { build, type BuildOptions, type Metafile, type Plugin } from 'esbuild'
import { scriptWrapper } from '../src/std/code-cache.ts'

type Options = BuildOptions & { readonly absWorkingDir: string; readonly outdir: string }

/** Messages are in English. */
const withoutLocales: Plugin = {
  name: 'without-locales',
  setup(bundler) {
    bundler.onLoad({ filter: /zod[/\\]v4[/\\]locales[/\\]index\.js$/ }, () => ({ contents: '' }))
  },
}

/**
 * Native code stays in node_modules. `classic-level` is a pinned dependency, so its binding fits the bundled
 * JavaScript.
 */
const nativeCodeInstalled: Plugin = {
  name: 'native-code-installed',
  setup(bundler) {
    const loadFrom = (loader: string, manifest: string) => () => ({
      contents: `module.exports = require('${loader}')(require('node:path').dirname(${manifest}))`,
    })
    bundler.onLoad(
      { filter: /classic-level[/\\]binding\.js$/ },
      loadFrom('node-gyp-build', `require.resolve('classic-level')`),
    )
    bundler.onLoad(
      { filter: /msgpackr-extract[/\\]index\.js$/ },
      loadFrom(
        'node-gyp-build-optional-packages',
        `require('node:module').createRequire(require.resolve('msgpackr')).resolve('msgpackr-extract')`,
      ),
    )
  },
}

const prelude = `'use strict'; const __url = require('node:url').pathToFileURL(__filename).href;`

/**
 * Large packages that few runs need. V8 keeps a script's whole source in memory, so each of these is a file of its own.
 */
const rarelyUsed =
  /^(?:@opentelemetry|@peculiar|@rgrove|@fastify|@marcbachmann|@scalar|http-link-header|ajv|re2js|croner|jose|tough-cookie|proxy-chain|dns-packet|yauzl|tar|minisearch|reflect-metadata|ignore|@modelcontextprotocol\/server|https?-proxy-agent|uuidv7|oauth4webapi)(?:\/|$)/

/** Loads the packages of one scope or name from one file, and collects in `imports` what that file must offer. */
function keptApart(imports: Map<string, Set<string>>): Plugin {
  const namespace = 'kept-apart'
  return {
    name: namespace,
    setup(bundler) {
      const isOwn = (file: string): boolean =>
        file.startsWith(path.join(bundler.initialOptions.absWorkingDir ?? '', 'src'))
      bundler.onResolve({ filter: /./, namespace }, () => ({ external: true }))
      bundler.onResolve({ filter: rarelyUsed }, (found) =>
        isOwn(found.importer) ? { path: found.path, namespace } : undefined,
      )
      bundler.onLoad({ filter: /./, namespace }, ({ path: name }) => {
        const file = `vendor/${/[\w-]+/.exec(name)?.[0]}`
        imports.set(file, (imports.get(file) ?? new Set<string>()).add(name))
        return { contents: `module.exports = require('../${file}.cjs')['${name}']()` }
      })
    },
  }
}

/** `options` are those of the other bundles. */
export async function buildScripts(options: Options): Promise<{ metafile: Metafile }[]> {
  const commonJs = {
    ...options,
    format: 'cjs',
    metafile: true,
    // A script cannot import, so `import()` becomes `require`.
    supported: { 'dynamic-import': false },
    define: { 'import.meta.dirname': '__dirname', 'import.meta.url': '__url' },
  } satisfies BuildOptions
  const entryPoints = {
    'cli/program': 'src/cli/process.ts',
    'cli/stdio': 'src/cli/stdio-process.ts',
    'consensus/thread': 'src/cluster/consensus/worker.ts',
  }
  const imports = new Map<string, Set<string>>()
  const [scripts] = await Promise.all([
    build({
      ...commonJs,
      entryPoints,
      outExtension: { '.js': '.script' },
      minifySyntax: true,
      external: ['bufferutil', 'utf-8-validate'],
      logOverride: { 'require-resolve-not-external': 'silent' },
      banner: { js: `${scriptWrapper.start}${prelude}` },
      footer: { js: scriptWrapper.end },
      plugins: [...(options.plugins ?? []), withoutLocales, nativeCodeInstalled, keptApart(imports)],
    }),
    build({
      ...commonJs,
      entryPoints: { 'cli/main': 'src/cli/main.ts', 'consensus/worker': 'src/cluster/consensus/worker-main.ts' },
      external: ['./process.ts'],
      banner: {},
      sourcemap: false,
    }),
  ])
  for (const name of Object.keys(entryPoints)) {
    // esbuild leaves other characters in regular expressions.
    const file = path.join(options.outdir, `${name}.script`)
    const escape = (character: string): string => `\\u${character.charCodeAt(0).toString(16).padStart(4, '0')}`
    await writeFile(file, (await readFile(file, 'utf8')).replaceAll(/[\u0080-\uffff]/g, escape))
    // The loaders are CommonJS, so that Node need not start its ES module loader.
    await writeFile(path.join(path.dirname(file), 'package.json'), '{ "type": "commonjs" }\n')
  }
  const apart = Array.from(imports, ([file, names]) => {
    const contents = [...names]
      .sort()
      .map((name) => `exports['${name}'] = () => require('${name}')`)
      .join('\n')
    const stdin = { contents, resolveDir: options.absWorkingDir }
    const { outdir, ...rest } = commonJs
    return build({ ...rest, stdin, outfile: path.join(outdir, `${file}.cjs`), banner: { js: prelude } })
  })
  return [scripts, ...(await Promise.all(apart))]
}
