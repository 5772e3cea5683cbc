import { configReload } from '../features/cluster/reload/operations.ts'
import { watchFile } from '../features/cluster/reload/watch-file.ts'
import { LightSignal } from '../std/signal.ts'
import type { Parts } from './parts.ts'

/** Serves `config reload` and, with `node.watchConfig`, reloads when the file changes. */
export function startReload({
  node,
  reloader,
  servers,
  operations,
  config,
  stops,
  clock,
  log,
}: Parts<'reloader' | 'operations' | 'servers'>): void {
  const { supervisor } = servers.runner
  const replacing = (): string[] =>
    supervisor.names().filter((name) => supervisor.attempt(name)?.spec.source === 'file')
  operations.register(configReload, () => ({ node, ...reloader.reload(), replacing: replacing() }))
  reloader.handle(['log.level'], (next) => () => log.setLevel?.(next.log.level))
  if (!config.node.watchConfig || reloader.file === undefined) return
  const signal = new LightSignal()
  stops.add('config-watch', () => signal.abort())
  void watchFile(reloader.file, () => reloader.reloadUnattended(), { clock, signal })
}
