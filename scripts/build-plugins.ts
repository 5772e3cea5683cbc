/** esbuild plugins that keep large packages out of a process's start. */
import { createRequire } from 'node:module'
import type { Plugin } from 'esbuild'

/**
 * Replaces a CommonJS package with getters that require `target` when an export is first used. Unlike `import()`, this
 * also serves synchronous callers.
 */
export function loadOnFirstUse(name: string, target = name): Plugin {
  const namespace = `lazy-${name}`
  const exported = Object.keys(createRequire(import.meta.url)(name) as object)
  const contents = `let loaded
  for (const key of ${JSON.stringify(exported)})
    Object.defineProperty(exports, key, { enumerable: true, get: () => (loaded ??= require('${target}'))[key] })`
  return {
    name: namespace,
    setup(build) {
      build.onResolve({ filter: /./, namespace }, () => ({ external: true }))
      build.onResolve({ filter: new RegExp(`^${name}$`) }, () => ({ path: name, namespace }))
      build.onLoad({ filter: /./, namespace }, () => ({ contents }))
    },
  }
}

/** Like `loadOnFirstUse`, for one function of a source file that is also built as the CommonJS bundle `target`. */
export function callOnFirstUse(file: RegExp, name: string, target: string): Plugin {
  const contents = `export const ${name} = (...args) => require('${target}').${name}(...args)`
  return {
    name: `lazy-${name}`,
    setup(build) {
      build.onResolve({ filter: /\.cjs$/ }, ({ path }) => (path === target ? { external: true } : undefined))
      build.onLoad({ filter: file }, () => ({ contents }))
    },
  }
}
