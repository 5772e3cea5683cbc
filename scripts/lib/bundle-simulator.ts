/**
 * Bundles the cluster simulator with the source that it runs. In one file, a feature that loads on first use is there
 * at once, so that no real file read can fall between two virtual events. It also starts and runs several times faster.
 */
import { createHash } from 'node:crypto'
import { mkdir, rename, writeFile } from 'node:fs/promises'
import path from 'node:path'
import { pathToFileURL } from 'node:url'
import { build } from 'esbuild'

const root = path.resolve(import.meta.dirname, '../..')

/** The variable that names the directory for the bundles and their raw coverage. Only a run with coverage sets it. */
export const coverageVariable = 'SIMULATOR_COVERAGE_DIR'
/** Matches the path of a bundle whose coverage is measured. */
export const measuredBundle = /\.measured\.mjs$/

/** `entry` is below test/cluster-simulation. Returns the path of the bundle. */
export async function bundleSimulator(entry: string): Promise<string> {
  const name = createHash('sha256').update(`${root} ${entry}`).digest('hex').slice(0, 12)
  const coverageDir = process.env[coverageVariable]
  // Vitest discards the coverage of every file below node_modules.
  const outfile = coverageDir
    ? path.join(coverageDir, `${name}.measured.mjs`)
    : path.join(root, 'node_modules/.cache/simulator', `${name}.mjs`)
  const { outputFiles } = await build({
    absWorkingDir: root,
    entryPoints: [path.join('test/cluster-simulation', entry)],
    outfile,
    write: false,
    sourcemap: coverageDir ? 'external' : false,
    bundle: true,
    format: 'esm',
    platform: 'node',
    target: 'node26.15',
    external: ['level', 'classic-level', 'msgpackr', 'pino', 'ws'],
    alias: { 'jsonc-parser': 'jsonc-parser/lib/esm/main.js' },
    define: { 'import.meta.dirname': JSON.stringify(path.join(root, 'dist/shared')) },
    banner: { js: `import { createRequire } from 'node:module'; const require = createRequire(import.meta.url);` },
    logLevel: 'warning',
  })
  // Another run may be reading the file.
  await mkdir(path.dirname(outfile), { recursive: true })
  for (const { path: file, contents } of outputFiles) {
    await writeFile(`${file}.${process.pid}`, contents)
    await rename(`${file}.${process.pid}`, file)
  }
  return outfile
}

/**
 * V8's defaults suit a long-lived program with idle cores. A test process ends within minutes, and its time is spread
 * over thousands of functions, so optimizing them early and with inlining costs more CPU than it saves.
 */
export const shortRunFlags = ['--no-turbo-inlining', '--single-threaded-gc']

/** Most objects of a simulated cluster die young, so it gets more memory for those. */
export const simulatorFlags = [...shortRunFlags, '--max-semi-space-size=64']

/** The arguments with which Node.js runs the bundle of `main.ts`. */
export function simulatorArguments(bundle: string, options: object): string[] {
  const passed = `await (await import(${JSON.stringify(pathToFileURL(bundle).href)})).main(${JSON.stringify(options)})`
  return [...simulatorFlags, '--input-type=module', '-e', `process.exitCode = (${passed}) ? 0 : 1`]
}

/** The environment of a child process that runs a bundle. With coverage, Node.js writes its counts when it exits. */
export function simulatorEnvironment(): NodeJS.ProcessEnv {
  const coverageDir = process.env[coverageVariable]
  return coverageDir ? { ...process.env, NODE_V8_COVERAGE: coverageDir } : process.env
}

/** A Vite plugin that gives tests the bundle in place of the simulated cluster's main file. */
export function bundledCluster(): { name: string; enforce: 'pre'; resolveId(id: string): Promise<string> | null } {
  let bundled: Promise<string> | undefined
  return {
    name: 'bundled-cluster',
    enforce: 'pre',
    resolveId: (id) => (id.endsWith('/world/cluster.ts') ? (bundled ??= bundleSimulator('world/cluster.ts')) : null),
  }
}
