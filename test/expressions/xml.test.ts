import { readFileSync } from 'node:fs'
import { expect, it } from 'vitest'
import { CostBudget } from '../../src/expressions/budget.ts'
import { compileExpression } from '../../src/expressions/expression.ts'

const read = (text, path = '') => compileExpression(`fromXml(text)${path}`).evaluate({ text }, new CostBudget())
const item = `<item><guid isPermaLink="false">007</guid><title> It&#8217;s <![CDATA[<new>]]> </title><p>${'x'.repeat(130)}</p></item>`
const feed = (items) =>
  `\uFEFF\n<?xml version="1.0"?><rss><channel><title>t</title>${item.repeat(items)}</channel></rss>`

it.each([0, 1, 5000])('reads a feed of %i items with the same expression', (items) => {
  const path =
    '.children[0].children.filter(each, each.name == "item").map(each, [each.fields.guid, each.fields.title])'
  expect(read(feed(items), path)).toEqual(Array.from({ length: items }, () => ['007', 'It’s <new>']))
})

it('keeps attributes, prefixes and mixed text', () => {
  expect(read('<a:b x="1"> <c>one <constructor>two</constructor></c> </a:b>')).toMatchObject({
    name: 'a:b',
    attributes: { x: '1' },
    text: null,
    children: [{ text: 'one two', fields: { constructor: 'two' } }],
  })
})

it.each([
  ['a document that is cut off', '<a><private>', /line 1, column 13: missing end tag;/],
  ['an entity of a DTD', '<!DOCTYPE a [<!ENTITY e SYSTEM "other.xml">]><a>&e;</a>', /entity isn't defined;/],
  ['base64', btoa('<a>\xFC</a>'), /do not fit its encoding/],
  ['markup behind a false section', `<a><!-- <![CDATA[ -->${'<b/>'.repeat(300_000)}`, /cost limit/],
  ['empty text', '', /root element/],
  ['51 levels', '<a>'.repeat(51) + '</a>'.repeat(51), /limit of 50/],
  ['more levels than the stack holds', '<a>'.repeat(100_000), /limit of 50/],
])('refuses %s', (_, text, message) => {
  expect(() => read(text)).toThrow(message)
})

const html = '<p>Some words of the article, and <a href="https://example.org/a">a link</a> to more.</p>\n'.repeat(20)
it.each([
  ['summaries', 'A few words. '.repeat(15)],
  ['HTML in CDATA', `<![CDATA[${html}]]>`],
  ['escaped HTML', html.replaceAll('<', '&lt;').replaceAll('>', '&gt;').replaceAll('"', '&quot;')],
])('reads the items of a feed of 4 MB with %s', (_, description) => {
  const episode = `<item><title>Episode 12</title><link>https://example.org/episodes/12</link>
    <guid isPermaLink="false">0123456789abcdef</guid><pubDate>Fri, 03 Apr 2026 12:00:00 GMT</pubDate>
    <enclosure url="https://example.org/12.mp3" type="audio/mpeg"/><description>${description}</description></item>`
  const count = Math.ceil(2 ** 22 / episode.length)
  const text = `<rss><channel>${episode.repeat(count)}</channel></rss>`
  expect(read(text, '.children[0].children.filter(each, each.name == "item")').length).toBe(count)
})

it.each(['rel="alternate"', ''])("finds an Atom entry's link with %j by the manual's recipe", (rel) => {
  const [, recipe] = /\$\{\{ item(\.children\.filter.*?)\}\}/s.exec(
    readFileSync('docs/reference/workflows/data.md', 'utf8'),
  )
  expect(read(`<entry><link rel="replies" href="comments"/><link ${rel} href="post"/></entry>`, recipe)).toBe('post')
})
