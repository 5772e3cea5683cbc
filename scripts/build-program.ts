/**
 * Builds the CLI's script, and the file of chunks that std/chunk-file.ts loads on first use.
 *
 * esbuild splits code only into ES modules, and std/code-cache.ts loads only scripts. So the program is first
 * split in memory. The chunks that every node runs are then bundled into one script, and each other chunk becomes
 * CommonJS.
 */
import { mkdir, writeFile } from 'node:fs/promises'
import path from 'node:path'
import { crc32 } from 'node:zlib'
import { build, transform, type BuildOptions, type Metafile, type Plugin } from 'esbuild'
import type { ChunkPlace } from '../src/std/chunk-file.ts'
import { asciiOnly, scriptFormat, scriptText } from './lib/script-format.ts'

const mainModule = 'src/cli/process.ts'

/** These modules are in the script, with all that they import statically. Every node loads them, and `status` is frequent. */
const startModules = [
  mainModule,
  'src/cli/commands/setup/start.ts',
  'src/cli/commands/cluster/cluster-views.ts',
  'src/node/node.ts',
  'src/node/services.ts',
  'src/mcp/upstream/real-programs.ts',
  'src/features/observability/history/level-frames.ts',
]

type Chunk = {
  readonly text: string
  readonly entryPoint: string | undefined
  readonly imports: readonly string[]
  readonly staticImports: readonly string[]
  readonly exports: readonly string[]
}

/** By the name under which chunks import each other, such as `./chunk-HASH.js`. */
type ChunkSet = ReadonlyMap<string, Chunk>

/** Writes `program.script` and `program.chunks` into `options.outdir`. */
export async function buildProgram(
  options: BuildOptions & { absWorkingDir: string; outdir: string },
): Promise<Metafile> {
  const { chunks, metafile } = await split(options)
  const inScript = new Set(startModules.map((module) => nameOf(module, chunks)))
  for (const name of inScript) for (const imported of chunks.get(name)?.staticImports ?? []) inScript.add(imported)
  const others = new Map([...chunks].filter(([name]) => !inScript.has(name)))
  const places = await writeChunkFile(path.join(options.outdir, 'program.chunks'), others)
  await build({
    ...options,
    ...scriptFormat,
    ...scriptText,
    entryPoints: { program: nameOf(mainModule, chunks) },
    outExtension: { '.js': '.script' },
    legalComments: 'none',
    plugins: [fromMemory(chunks, places, options.absWorkingDir)],
  })
  return metafile
}

async function split(
  options: BuildOptions & { absWorkingDir: string; outdir: string },
): Promise<{ chunks: ChunkSet; metafile: Metafile }> {
  const { outputFiles, metafile } = await build({
    ...options,
    entryPoints: [mainModule],
    format: 'esm',
    splitting: true,
    banner: {},
    sourcemap: 'inline',
    write: false,
    metafile: true,
  })
  refuseCommonJsImports(metafile)
  const nameOfFile = (file: string): string => `./${path.basename(file)}`
  const texts = new Map(outputFiles.map((file) => [nameOfFile(file.path), file.text]))
  const chunks = new Map<string, Chunk>()
  for (const [file, { entryPoint, imports, exports }] of Object.entries(metafile.outputs)) {
    if (!file.endsWith('.js')) continue
    const own = imports.filter(({ external }) => external !== true)
    chunks.set(nameOfFile(file), {
      text: texts.get(nameOfFile(file)) ?? '',
      entryPoint,
      imports: own.map((each) => nameOfFile(each.path)),
      staticImports: own.filter(({ kind }) => kind === 'import-statement').map((each) => nameOfFile(each.path)),
      exports,
    })
  }
  const notices = [...texts].filter(([name]) => name.endsWith('.LEGAL.txt')).map(([, text]) => text)
  await mkdir(options.outdir, { recursive: true })
  await writeFile(path.join(options.outdir, 'program.script.LEGAL.txt'), notices.join(''))
  return { chunks, metafile }
}

/** As a chunk of its own, a CommonJS module loses its named exports, although they work in the source. */
function refuseCommonJsImports({ inputs }: Metafile): void {
  for (const [file, { imports }] of Object.entries(inputs))
    for (const { kind, path: imported } of file.startsWith('src/') ? imports : [])
      if (kind === 'dynamic-import' && inputs[imported]?.format === 'cjs')
        throw new Error(`${file} loads the CommonJS module ${imported} with import(); import it statically`)
}

function nameOf(module: string, chunks: ChunkSet): string {
  const [name] = [...chunks].find(([, { entryPoint }]) => entryPoint === module) ?? []
  if (name === undefined) throw new Error(`${module} has no chunk of its own; update startModules`)
  return name
}

/** Also writes its source map, which has a section for each chunk. */
async function writeChunkFile(file: string, chunks: ChunkSet): Promise<Map<string, ChunkPlace>> {
  const format = {
    ...scriptFormat,
    banner: scriptText.banner.js,
    footer: scriptText.footer.js,
    target: 'node26.15',
    minifyWhitespace: true,
    lineLimit: 160,
    sourcemap: true,
    sourcesContent: false,
  }
  const converted = await Promise.all(
    Array.from(chunks, async ([name, { text }]) => ({ name, ...(await transform(text, format)) })),
  )
  const places = new Map<string, ChunkPlace>()
  const sections: object[] = []
  let content = ''
  let lines = 0
  for (const { name, code, map } of converted) {
    const text = asciiOnly(code)
    places.set(name, { offset: content.length, bytes: text.length, lines, checksum: crc32(text) })
    sections.push({ offset: { line: lines, column: 0 }, map: JSON.parse(map) as object })
    content += text
    lines += text.split('\n').length - 1
  }
  await writeFile(file, content)
  await writeFile(`${file}.map`, JSON.stringify({ version: 3, sections }))
  return places
}

/** Gives esbuild the chunks of the script, and connects them with those in the file. */
function fromMemory(chunks: ChunkSet, places: ReadonlyMap<string, ChunkPlace>, root: string): Plugin {
  const importedByOthers = new Set([...places.keys()].flatMap((name) => chunks.get(name)?.imports ?? []))
  const inScript = [...importedByOthers]
    .filter((name) => !places.has(name))
    .map((name) => `'${name}': () => require('exports:${name}').default`)
  const loader = `import { openChunkFile } from './src/std/chunk-file.ts'
    let places
    export const load = openChunkFile(require('node:path').join(__dirname, 'program.chunks'), {
      placeOf: (name) => (places ??= JSON.parse('${JSON.stringify(Object.fromEntries(places))}'))[name],
      inScript: { ${inScript.join(',')} },
    })`
  const contentsOf = (name: string): string => {
    if (name === 'loader') return loader
    if (name.startsWith('exports:')) return exportsModule(name.slice('exports:'.length), chunks)
    if (places.has(name)) return `module.exports = require('loader').load('${name}')`
    const { text, entryPoint } = chunks.get(name) as Chunk
    return entryPoint === mainModule ? `${text}\nimport 'loader'` : text
  }
  const namespace = 'chunk'
  return {
    name: namespace,
    setup(bundler) {
      bundler.onResolve({ filter: /./ }, ({ path: name }) => {
        if (chunks.has(name) || name === 'loader' || name.startsWith('exports:')) return { path: name, namespace }
        return name.startsWith('./src/') ? undefined : { external: true }
      })
      bundler.onLoad({ filter: /./, namespace }, (found) => ({ contents: contentsOf(found.path), resolveDir: root }))
    },
  }
}

/** esbuild's own object of a chunk's exports would be made at the start, for each chunk. This one is made on first use. */
function exportsModule(name: string, chunks: ChunkSet): string {
  const getters = (chunks.get(name)?.exports ?? []).map((each) => `get ${each}() { return chunk.${each} }`)
  return `import * as chunk from '${name}'; export default { ${getters.join(',')} }`
}
