/** esbuild plugins that keep large packages out of a process's start. */
import { createRequire } from 'node:module'
import type { Plugin } from 'esbuild'

/**
 * Replaces a CommonJS package with getters that require `target` when an export is first used. Unlike `import()`, this
 * also serves synchronous callers. `bundled` names exports that come from their own files instead. Those files are part
 * of the importing bundle, so that its code cache covers them, but they too run only on first use.
 */
export function loadOnFirstUse(name: string, target = name, bundled: Readonly<Record<string, string>> = {}): Plugin {
  const namespace = `lazy-${name}`
  const require = createRequire(import.meta.url)
  const others = Object.keys(require(name) as object).filter((key) => !(key in bundled))
  const getters = Object.entries(bundled).map(
    ([key, file]) => `Object.defineProperty(exports, '${key}', { enumerable: true, get: () => require('${file}') })`,
  )
  const contents = `let loaded
  for (const key of ${JSON.stringify(others)})
    Object.defineProperty(exports, key, { enumerable: true, get: () => (loaded ??= require('${target}'))[key] })
  ${getters.join('\n')}`
  return {
    name: namespace,
    setup(build) {
      build.onResolve({ filter: /./, namespace }, ({ path }) =>
        path === target ? { external: true } : { path: require.resolve(path) },
      )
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
