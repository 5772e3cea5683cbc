import { existsSync, readFileSync, readdirSync, statSync } from 'node:fs'
import path from 'node:path'
import { describe, expect, it } from 'vitest'
import { repositoryRoot } from '../../scripts/lib/node-process.ts'
import { marker } from '../../scripts/lib/references/pages.ts'
import { captures, isBroken, linksOf, pagesIn, slugOf } from '../markdown.ts'
import { parse } from './command-tree.ts'

const resolve = (file: string) => path.join(repositoryRoot, file)
const read = (file: string) => readFileSync(resolve(file), 'utf8')
/** Without what `npm run docs` generates, whose sources have tests of their own. */
const written = (page: string) => read(page).split(marker)[0] ?? ''

const pages = pagesIn(repositoryRoot)

/** A test may be named without its suffix, as on the command line of vitest. */
function exists(file: string) {
  return ['', '.test.ts'].some((suffix) => existsSync(resolve(file + suffix)))
}

describe.each(pages)('%s', (page) => {
  it('links to files and headings that exist', () => {
    expect(linksOf(repositoryRoot, page).filter((link) => isBroken(repositoryRoot, link))).toEqual([])
  })

  it('names paths and npm scripts that exist', () => {
    const paths = captures(read(page), /[` ]((?:src|test|scripts|examples)\/[\w./-]*[\w/])(?=[`\s])/g)
    expect(paths.filter((file) => !exists(file))).toEqual([])
    const { scripts } = JSON.parse(read('package.json'))
    expect(captures(read(page), /npm run (?:-\S+ )?([\w:-]+)/g).filter((name) => !(name in scripts))).toEqual([])
  })
})

it('reaches every page from the README', () => {
  const reached = new Set(['README.md'])
  for (const page of reached)
    for (const { file } of linksOf(repositoryRoot, page)) if (pages.includes(file)) reached.add(file)
  expect(pages.filter((page) => page.startsWith('docs/') && !reached.has(page))).toEqual([])
})

it('lists each guide once in the index of the manual, and every other page in that of the reference', () => {
  const [guideIndex, referenceIndex] = ['docs/README.md', 'docs/reference/README.md']
  const isInManual = (page: string) => page.startsWith('docs/') && page !== guideIndex && page !== referenceIndex
  const isGuide = (page: string) => !/^docs\/(?:reference|internals)\//.test(page)
  const listedIn = (index: string) =>
    linksOf(repositoryRoot, index)
      .map(({ file }) => file)
      .filter(isInManual)
      .toSorted()
  const manual = pages.filter(isInManual).toSorted()
  expect(listedIn(guideIndex)).toEqual(manual.filter(isGuide))
  expect(listedIn(referenceIndex)).toEqual(manual.filter((page) => !isGuide(page)))
})

it('ships a changelog whose newest release is this version, and checks it like every page', () => {
  const { version, files } = JSON.parse(read('package.json'))
  expect(pages).toContain('CHANGELOG.md')
  expect(files).toContain('CHANGELOG.md')
  expect(captures(read('CHANGELOG.md'), /^## (?!Unreleased$)(.+)/gm)[0]).toBe(version)
})

/** The two internal pages tell contributors how to add a level and how to test against a release. */
const pagesOnReleases = [
  'docs/operate/upgrade.md',
  'docs/reference/operate/upgrade.md',
  'docs/reference/security/vulnerabilities.md',
  'docs/reference/stability.md',
  'docs/internals/state.md',
  'docs/internals/testing.md',
]
const releaseMention =
  /(?<![\w.-])0\.[1-9]\.0\b(?!\.\d)|\b(?:older|earlier|first|previous)\s+release|\b(?:older|upgraded)\s+node/gi

it('mentions older releases only on the pages about releases', () => {
  const mentionsIn = (page: string) => [...written(page).matchAll(releaseMention)].map(([found]) => `${page}: ${found}`)
  expect(mentionsIn('CHANGELOG.md').length).toBeGreaterThan(10)
  const others = ['README.md', ...pages.filter((page) => page.startsWith('docs/') && !pagesOnReleases.includes(page))]
  // Each measurement names its version.
  expect(others.filter((page) => page !== 'docs/internals/measurements.md').flatMap(mentionsIn)).toEqual([])
})

it('has every page and heading that messages, help, the dashboard, comments and examples refer to', () => {
  const files = ['src', 'scripts', 'examples', '.github', '.ci'].flatMap((folder) =>
    readdirSync(resolve(folder), { recursive: true, encoding: 'utf8' }).map((name) => `${folder}/${name}`),
  )
  const sources = ['cluster.example.yaml', ...files.filter((file) => statSync(resolve(file)).isFile())]
  // A message names a section by its anchor, or as: "Heading" in docs/PAGE.md.
  const link = /(?:"([^"\n]+)" in )?\b(docs\/[\w/-]+\.md)(?:#([\w-]+))?/g
  const links = sources.flatMap((from) =>
    [...read(from).matchAll(link)].map(([, heading, file = '', anchor]) => ({
      from,
      file,
      anchor: heading === undefined ? anchor : slugOf(heading),
    })),
  )
  expect(links.length).toBeGreaterThan(15)
  expect(links.filter((found) => isBroken(repositoryRoot, found))).toEqual([])
  // These two forms would escape the check above.
  const withoutPath = /\$\{\w+\}#[a-z]+-[a-z]|" in the \w+ guide/
  expect(sources.filter((file) => withoutPath.test(read(file)))).toEqual([])
})

/** Skips synopses, which have [optional] parts or a|b alternatives. */
function commands(pattern: RegExp) {
  const lines = pages.flatMap((page) => captures(written(page).replaceAll(/\\\n\s*/g, ''), pattern))
  return [...new Set(lines.map((line) => line.split(/ {2,}/)[0] ?? ''))].filter(
    (line) => !/ \[[-A-Z]|\S\||--help|--version/.test(line),
  )
}

const examples = commands(/^ *(?:\$ )?(?:npx )?quorate (.+)/gm)
const mentions = commands(/`(?:npx )?quorate ([^`\n]+)`/g)

it('finds the commands in the manual', () => {
  expect(examples.length).toBeGreaterThan(25)
  expect(mentions.length).toBeGreaterThan(15)
})

it.each(examples)('accepts the example: quorate %s', async (line) => {
  expect(await parse(line)).toEqual({ actions: 1, output: '' })
})

// A sentence may name a command without its required arguments.
it.each(mentions)('knows the command and options in: quorate %s', async (line) => {
  expect((await parse(line)).output).toMatch(
    /^$|^Usage:|^error: (?:missing required|required option|option .* argument missing)/,
  )
})
