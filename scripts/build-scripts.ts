/**
 * Builds the CLI, the stdio bridge and the consensus thread. Each is one script that std/code-cache.ts can load, and a
 * small loader beside it. A script contains the JavaScript of its dependencies too, because finding and compiling their
 * files would dominate a start. The CLI loads rarely used code from a second file (build-program.ts).
 */
import { readFile, writeFile } from 'node:fs/promises'
import path from 'node:path'
import { build, type BuildOptions, type Metafile, type Plugin } from 'esbuild'
import { buildProgram } from './build-program.ts'
import { asciiOnly, scriptFormat, scriptText, withOneParser } from './lib/script-format.ts'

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

/** `options` are those of the other bundles. */
export async function buildScripts(options: Options): Promise<Metafile[]> {
  const commonJs = { ...options, ...scriptFormat, metafile: true } satisfies BuildOptions
  const withDependencies = {
    minifySyntax: true,
    external: ['bufferutil', 'utf-8-validate'],
    logOverride: { 'require-resolve-not-external': 'silent' },
    plugins: [...(options.plugins ?? []), withoutLocales, nativeCodeInstalled],
  } satisfies BuildOptions
  const entryPoints = { 'cli/stdio': 'src/cli/stdio-process.ts', 'consensus/thread': 'src/cluster/consensus/worker.ts' }
  const [program, scripts] = await Promise.all([
    buildProgram({ ...options, ...withDependencies, define: withOneParser, outdir: path.join(options.outdir, 'cli') }),
    build({ ...commonJs, ...withDependencies, ...scriptText, entryPoints, outExtension: { '.js': '.script' } }),
    build({
      ...commonJs,
      entryPoints: { 'cli/main': 'src/cli/main.ts', 'consensus/worker': 'src/cluster/consensus/worker-main.ts' },
      external: ['./process.ts'],
      // Any Node.js must get as far as the check of its version.
      target: 'node12',
      banner: {},
      sourcemap: false,
    }),
  ])
  for (const name of ['cli/program', ...Object.keys(entryPoints)]) {
    const file = path.join(options.outdir, `${name}.script`)
    await writeFile(file, asciiOnly(await readFile(file, 'utf8')))
    // The loaders are CommonJS, so that Node need not start its ES module loader.
    await writeFile(path.join(path.dirname(file), 'package.json'), '{ "type": "commonjs" }\n')
  }
  return [program, scripts.metafile]
}
