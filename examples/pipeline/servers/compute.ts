/** The compute server: background training jobs. Each epoch leaves a checkpoint, from which any replica can resume. */
import { setTimeout as sleep } from 'node:timers/promises'
import { z } from 'zod'
import { readRows, writeModel } from '../files.ts'
import { initialModel, recommend, trainEpoch, type Model, type Purchase } from '../recommender.ts'
import { fileTool, serve, tool, workspace } from './shared.ts'

/** Slows training down enough to watch it, and to kill a node meanwhile. */
const epochPauseMs = 100
const running = new Set<string>()
const failures = new Map<string, unknown>()
const jobFolder = z.string().describe('The folder for the checkpoints. It identifies the job.')

function latestCheckpoint(job: string): { path: string; model: Model } {
  const path = `${job}/${workspace.list(job).length - 1}.json`
  return { path, model: workspace.read(path) as Model }
}

async function train(job: string, epochs: number): Promise<void> {
  running.add(job)
  try {
    const { model } = latestCheckpoint(job)
    while (model.epoch < epochs && workspace.has(job)) {
      trainEpoch(model)
      workspace.create(`${job}/${model.epoch}.json`, model)
      await sleep(epochPauseMs)
    }
  } catch (error) {
    failures.set(job, error)
  } finally {
    running.delete(job)
  }
}

await serve('compute', [
  fileTool(
    'train_model',
    'Start or resume a training job, and report its progress. When it is done, write the model, padded to `bytes`.',
    { job: jobFolder, data: z.string(), to: z.string(), bytes: z.int().default(0), epochs: z.int().min(1).max(1000) },
    ({ job, data, to, bytes, epochs }) => {
      if (failures.has(job)) throw failures.get(job)
      if (!workspace.has(`${job}/0.json`)) {
        const purchases = readRows(data).map(({ customer, product }) => ({ customer, product }) as Purchase)
        workspace.create(`${job}/0.json`, initialModel(purchases))
      }
      if (!running.has(job)) void train(job, epochs)
      const { path, model } = latestCheckpoint(job)
      if (model.epoch >= epochs) writeModel(to, model, bytes)
      return { job, state: model.epoch < epochs ? 'running' : 'done', epoch: model.epoch, loss: model.loss, path }
    },
  ),
  tool('delete_job', 'Stop a job and delete its checkpoints.', { job: jobFolder }, ({ job }) => {
    failures.delete(job)
    return workspace.remove(job)
  }),
  tool('list_jobs', 'List the jobs that this replica is running.', {}, () => ({ jobs: [...running] })),
  tool(
    'predict',
    'Recommend a product from a checkpoint.',
    { path: z.string(), customer: z.string() },
    ({ path, customer }) => ({
      product: recommend(workspace.read(path) as Model, customer),
    }),
  ),
])
