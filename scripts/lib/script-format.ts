/** The form of the scripts that std/code-cache.ts and std/chunk-file.ts load. */
import type { CommonOptions } from 'esbuild'
import { scriptWrapper } from '../../src/std/code-cache.ts'

/** Leaves out undici's experimental second parser, as the build of Node.js does. */
export const withOneParser = { esbuildDetection: 'true' }

export const scriptFormat = {
  format: 'cjs',
  // A script cannot import, so `import()` becomes `require`.
  supported: { 'dynamic-import': false },
  define: { 'import.meta.dirname': '__dirname', 'import.meta.url': '__url', ...withOneParser },
} satisfies CommonOptions

const prelude = `'use strict'; const __url = require('node:url').pathToFileURL(__filename).href;`

export const scriptText = { banner: { js: `${scriptWrapper.start}${prelude}` }, footer: { js: scriptWrapper.end } }

/** esbuild leaves other characters in regular expressions. */
export function asciiOnly(code: string): string {
  return code.replaceAll(/[\u0080-\uffff]/g, (each) => `\\u${each.charCodeAt(0).toString(16).padStart(4, '0')}`)
}
