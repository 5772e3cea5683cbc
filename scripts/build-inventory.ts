/**
 * Lists the packages that a build bundled, which `npm audit` cannot see: a CycloneDX bill of materials, and their
 * licences. Some packages are published as bundles themselves. Their source maps name the packages inside them.
 */
import { existsSync, readFileSync, readdirSync, writeFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import path from 'node:path'
import type { Metafile } from 'esbuild'

type Package = {
  readonly name: string
  readonly version: string
  readonly license: string
  readonly engines?: { readonly node?: string }
  /** Of its licence. */
  readonly text: string
}

/** For packages that exist only inside another package's bundle. */
const licencesOfUninstalled: Readonly<Record<string, string>> = { '@cfworker/json-schema': 'MIT' }

/** The file does not state its version of GCC. */
const libatomic = {
  type: 'library',
  name: 'libatomic',
  purl: 'pkg:generic/libatomic',
  licenses: [{ expression: 'GPL-3.0-or-later WITH GCC-exception-3.1' }],
}

export function writeInventory(root: string, dist: string, metafiles: readonly Metafile[]): void {
  const inputs = new Set(metafiles.flatMap((metafile) => Object.keys(metafile.inputs)))
  const files = [...inputs].filter((file) => packageOf(file) !== null).map((file) => path.join(root, file))
  const folders = new Set(files.flatMap((file) => packageOf(file)?.folder ?? []))
  const found = [...files.flatMap(packagesInside), ...Array.from(folders, readPackage)]
  const packages = [...new Map(found.map((each) => [purlOf(each), each]))]
    .sort(([a], [b]) => (a < b ? -1 : 1))
    .map(([, each]) => each)
  const licences = packages.map(({ name, version, license, text }) => `${name} ${version} (${license})\n\n${text}`)
  writeFileSync(path.join(dist, 'LICENSES.txt'), licences.join(`\n${'-'.repeat(80)}\n`))
  const bill = {
    bomFormat: 'CycloneDX',
    specVersion: '1.5',
    version: 1,
    metadata: { component: { ...componentOf(readPackage(root)), type: 'application' } },
    components: packages.map(componentOf),
  }
  writeFileSync(path.join(dist, 'sbom.cdx.json'), `${JSON.stringify(bill, null, 2)}\n`)
}

/**
 * An archive also holds Node.js, npm and the package's dependencies, so its bill adds them to the package's. Their
 * licences are in their own folders. `files` are relative to `root`.
 */
export function writeArchiveInventory(packageFolder: string, root: string, files: readonly string[]): void {
  const bill = JSON.parse(readFileSync(path.join(packageFolder, 'dist/sbom.cdx.json'), 'utf8')) as {
    components: { purl: string }[]
  }
  const folders = files
    .filter((file) => file === `${packageOf(file)?.folder}/package.json`)
    .map((file) => path.dirname(file))
  const version = process.versions.node
  const node = { name: 'node', version, license: 'MIT', text: '' }
  const components = [
    { ...componentOf(node), type: 'platform', purl: `pkg:generic/node@${version}` },
    ...(files.some((file) => file.endsWith('/libatomic.so.1')) ? [libatomic] : []),
    ...bill.components,
    ...folders.map((folder) => componentOf(readPackage(path.join(root, folder)))),
  ]
  const extended = {
    ...bill,
    metadata: { component: { ...componentOf(readPackage(packageFolder)), type: 'application' } },
    components: [...new Map(components.map((each) => [each.purl, each])).values()],
  }
  writeFileSync(path.join(root, 'sbom.cdx.json'), `${JSON.stringify(extended, null, 2)}\n`)
}

/** The innermost package that a path lies in. */
function packageOf(file: string): { folder: string; name: string } | null {
  const [folder, name] = /^.*node_modules\/((?:@[^/]+\/)?[^/]+)/.exec(file.replaceAll(path.sep, '/')) ?? []
  return folder === undefined || name === undefined ? null : { folder, name }
}

function packagesInside(file: string): Package[] {
  if (!existsSync(`${file}.map`)) return []
  const { sources } = JSON.parse(readFileSync(`${file}.map`, 'utf8')) as { sources: string[] }
  const inner = new Map<string, { name: string; isForeign: boolean }>()
  for (const source of sources) {
    const found = packageOf(path.join(path.dirname(file), source))
    if (found !== null && found.folder !== packageOf(file)?.folder)
      inner.set(found.folder, { name: found.name, isForeign: source.includes('node_modules/') })
  }
  return [...inner].flatMap(([folder, { name, isForeign }]) => {
    const installed = installedFor(file, name)
    // An unpublished part of the package's own repository.
    if (installed === undefined && !isForeign) return []
    // pnpm writes the version into the path. Otherwise it is that of the package's declared dependency.
    const version = /\.pnpm\/@?[^@/]+@([^_/]+)/.exec(folder)?.[1] ?? installed?.version
    const license = installed?.license ?? licencesOfUninstalled[name]
    if (version === undefined || license === undefined)
      throw new Error(`${file} contains ${name}, whose version or licence is unknown. Add it to devDependencies.`)
    return version === installed?.version ? installed : { name, version, license, text: installed?.text ?? '' }
  })
}

function installedFor(file: string, name: string): Package | undefined {
  const folders = (createRequire(file).resolve.paths(name) ?? []).map((parent) => path.join(parent, name))
  const folder = folders.find((each) => existsSync(path.join(each, 'package.json')))
  return folder === undefined ? undefined : readPackage(folder)
}

function readPackage(folder: string): Package {
  const manifest = JSON.parse(readFileSync(path.join(folder, 'package.json'), 'utf8')) as Omit<Package, 'text'>
  const file = readdirSync(folder).find((each) => /^licen[cs]e/i.test(each))
  return { ...manifest, text: file === undefined ? '' : readFileSync(path.join(folder, file), 'utf8') }
}

function componentOf(each: Package): { readonly purl: string; readonly [field: string]: unknown } {
  const { name, version, license, engines } = each
  return {
    type: 'library',
    name,
    version,
    purl: purlOf(each),
    // An old package may name its licence in another form.
    ...(typeof license === 'string' && { licenses: [{ expression: license }] }),
    ...(engines?.node !== undefined && {
      properties: [{ name: 'cdx:npm:package:constraint:engine:node', value: engines.node }],
    }),
  }
}

function purlOf({ name, version }: Package): string {
  return `pkg:npm/${name.replace('@', '%40')}@${version}`
}
