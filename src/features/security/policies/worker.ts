/** The thread that evaluates policies on large calls. */
import { parentPort } from 'node:worker_threads'
import { runPolicyJob, type PolicyJob } from './core/policy-job.ts'

parentPort?.on('message', (job: PolicyJob) => parentPort?.postMessage(runPolicyJob(job), []))
