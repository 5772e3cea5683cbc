/** Writes the library's declarations to `dist/types`: the files that its entry points reach. */
import { execFileSync } from 'node:child_process'
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'

const root = path.resolve(import.meta.dirname, '..')
const target = path.join(root, 'dist/types')
const emitted = mkdtempSync(path.join(tmpdir(), 'quorate-types-'))
const specifiers = /(^(?:import|export)\b[^;\n]*\bfrom |\bimport\(|^import )["']([^"']+)["']/gm

/** Paths below `dist/types`, as they are imported. The set grows while it is read. */
const modules = new Set(['index.js', 'library/fastmcp/modules.js'])

function copy(module: string): void {
  const file = module.replace(/\.js$/, '.d.ts')
  const folder = path.posix.dirname(module)
  const source = path.join(emitted, file)
  const text = readFileSync(source, 'utf8').replaceAll(specifiers, (whole, before: string, specifier: string) => {
    if (/^(?:node:|zod(?:\/|$)|hono$|@modelcontextprotocol\/sdk\/types\.js$)/.test(specifier)) return whole
    if (!specifier.startsWith('.')) throw new Error(`${file} exposes types of ${specifier}, which users may not have`)
    const imported = path.posix.join(folder, specifier.replace(/\.ts$/, '.js'))
    modules.add(imported)
    return `${before}'./${path.posix.relative(folder, imported)}'`
  })
  mkdirSync(path.join(target, folder), { recursive: true })
  writeFileSync(path.join(target, file), module === 'index.js' ? `/// <reference types="node" />\n${text}` : text)
}

try {
  const tsc = path.join(root, 'node_modules/typescript/bin/tsc')
  execFileSync(process.execPath, [tsc, '-p', 'tsconfig.declarations.json', '--outDir', emitted], {
    cwd: root,
    stdio: 'inherit',
  })
  for (const module of modules) copy(module)
} finally {
  rmSync(emitted, { recursive: true, force: true })
}
