/** Connects the operations and the peer request on files to the workflow runtime. */
import type { Rpc } from '../../../../net/peers/rpc.ts'
import type { OperationRegistry } from '../../../../operations/registry.ts'
import type { WorkflowServices } from '../index.ts'
import type { WorkflowState } from '../../state/module.ts'
import { runDownload, stepFileGet, stepFilePut } from './operations.ts'
import { accessStepFile, invalidStepUrl } from '../../runtime/files/step-url.ts'
import { download, readStepFile, writeStepFile } from './transfers.ts'

export function handleWorkflowFiles(
  { operations, rpc }: { operations: OperationRegistry; rpc: Rpc },
  state: WorkflowState,
  load: () => Promise<WorkflowServices>,
): void {
  /** A request without a key must not load the engine in a cluster that runs nothing. */
  async function signedOptions(timeoutMs: number): Promise<WorkflowServices['runtime']['options']> {
    await state.barrier(timeoutMs)
    if (state.tables.unfinished.size === 0) throw invalidStepUrl()
    return (await load()).runtime.options
  }

  operations.register(runDownload, async (input, { timeoutMs, request }) => {
    if (input.consistency !== 'stale') await state.barrier(timeoutMs)
    const { runs, runtime } = await load()
    runs.authorizeValues(input.id, request)
    return download(runtime.options, input)
  })
  operations.register(stepFileGet, async (input, { timeoutMs }) => readStepFile(await signedOptions(timeoutMs), input))
  operations.register(stepFilePut, async (input, { timeoutMs }) => writeStepFile(await signedOptions(timeoutMs), input))
  rpc.handle(accessStepFile, async (request, { from }) =>
    (await load()).runtime.executor.workspaces.access(request, from),
  )
}
