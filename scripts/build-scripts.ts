/**
 * Builds the CLI and the consensus thread. Each is one script that std/code-cache.ts can load, and a small loader beside it.
 * A script contains the JavaScript of its dependencies too, because finding and compiling their files would dominate a start.
 */
import { readFile, writeFile } from 'node:fs/promises'
import path from 'node:path'
import { build, type BuildOptions, type Metafile, type Plugin } from 'esbuild'
import { scriptWrapper } from '../src/std/code-cache.ts'

type Options = BuildOptions & { readonly outdir: string }

/** Messages are in English. */
const withoutLocales: Plugin = {
  name: 'without-locales',
  setup(bundler) {
    bundler.onLoad({ filter: /zod[/\\]v4[/\\]locales[/\\]index\.js$/ }, () => ({ contents: '' }))
  },
}

/** Native code stays in node_modules. `classic-level` is a pinned dependency, so its binding fits the bundled JavaScript. */
const nativeCodeInstalled: Plugin = {
  name: 'native-code-installed',
  setup(bundler) {
    const load = (contents: string) => () => ({ contents: `module.exports = ${contents}` })
    bundler.onLoad({ filter: /classic-level[/\\]binding\.js$/ }, load(`__requireFrom('classic-level', './binding.js')`))
    bundler.onLoad({ filter: /msgpackr-extract[/\\]index\.js$/ }, load(`__requireFrom('msgpackr', 'msgpackr-extract')`))
  },
}

const prelude = `'use strict'; const __url = require('node:url').pathToFileURL(__filename).href;
const __requireFrom = (owner, name) => require('node:module').createRequire(require.resolve(owner))(name);`

/** `options` are those of the other bundles. */
export async function buildScripts(options: Options): Promise<{ metafile: Metafile }> {
  const commonJs = {
    ...options,
    format: 'cjs',
    metafile: true,
    // A script cannot import, so `import()` becomes `require`.
    supported: { 'dynamic-import': false },
    define: { 'import.meta.dirname': '__dirname', 'import.meta.url': '__url' },
  } satisfies BuildOptions
  const entryPoints = { 'cli/program': 'src/cli/process.ts', 'consensus/thread': 'src/cluster/consensus/worker.ts' }
  const [{ metafile }] = await Promise.all([
    build({
      ...commonJs,
      entryPoints,
      outExtension: { '.js': '.script' },
      external: ['bufferutil', 'utf-8-validate'],
      banner: { js: `${scriptWrapper.start}${prelude}` },
      footer: { js: scriptWrapper.end },
      plugins: [...(options.plugins ?? []), withoutLocales, nativeCodeInstalled],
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
  return { metafile }
}
