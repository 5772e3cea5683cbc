/** `quorate node metrics`. */
import { nodeMetrics } from '../../../features/observability/status/operations.ts'
import type { NodeOptions } from '../../command.ts'
import type { Invocation, Verb } from '../../node-command.ts'
import { printRows } from '../../printers/printers.ts'

export function addNodeMetrics(verb: Verb): void {
  verb('metrics [id]', 'show the current metrics of a node', show).option(
    '--match <text>',
    'show only series that contain this text',
  )
}

async function show(
  { terminal, client, options, report }: Invocation<NodeOptions & { readonly match?: string }>,
  node?: string,
): Promise<void> {
  report(await client.call(nodeMetrics, { node, match: options.match }), (body) => {
    printRows(terminal, Object.entries(body.metrics), [
      { title: 'SERIES', text: ([series]) => series, max: 200 },
      { title: 'VALUE', text: ([, value]) => String(value) },
    ])
  })
}
