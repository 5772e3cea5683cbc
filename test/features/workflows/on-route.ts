/** Calls the listener with the node that an attempt is about to be sent to, and the run's owner. A restart removes it. */
export function onRoute(cluster, listener) {
  for (const { id, process } of cluster.nodes) {
    const { tools } = process.services.runtime.options
    const { route } = tools
    tools.route = (...step) => {
      const chosen = route(...step)
      if (chosen.kind === 'node') listener(chosen.target.node, id)
      return chosen
    }
  }
}
