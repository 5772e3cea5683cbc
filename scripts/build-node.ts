/** Builds `dist/node/start.cjs`: everything that `quorate start` runs, as one script that std/code-cache.ts can load. */
import { readFile, writeFile } from 'node:fs/promises'
import path from 'node:path'
import { build, type BuildOptions, type Metafile, type Plugin } from 'esbuild'

/** Messages are in English. */
const withoutUnusedCode: Plugin = {
  name: 'without-unused-code',
  setup(bundler) {
    const unused = /zod[/\\]v4[/\\]locales[/\\]index\.js$/
    bundler.onLoad({ filter: unused }, () => ({ contents: '' }))
  },
}

/** `options` are those of the other bundles. */
export async function buildNode(options: BuildOptions & { readonly outdir: string }): Promise<{ metafile: Metafile }> {
  const { metafile } = await build({
    ...options,
    entryPoints: { 'node/start': 'src/cli/process.ts' },
    format: 'cjs',
    outExtension: { '.js': '.cjs' },
    metafile: true,
    // Loading zod's hundred files would take a fifth of the start.
    external: options.external?.filter((name) => name !== 'zod') ?? [],
    // A script cannot import, so `import()` becomes `require`.
    supported: { 'dynamic-import': false },
    define: { 'import.meta.dirname': '__dirname', 'import.meta.url': '__url' },
    banner: { js: `'use strict'; const __url = require('node:url').pathToFileURL(__filename).href;` },
    plugins: [...(options.plugins ?? []), withoutUnusedCode],
  })
  // esbuild leaves other characters in regular expressions.
  const file = path.join(options.outdir, 'node/start.cjs')
  const escape = (character: string): string => `\\u${character.charCodeAt(0).toString(16).padStart(4, '0')}`
  await writeFile(file, (await readFile(file, 'utf8')).replaceAll(/[\u0080-\uffff]/g, escape))
  return { metafile }
}
