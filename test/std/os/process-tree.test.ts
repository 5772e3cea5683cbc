import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { expect, it, onTestFinished } from 'vitest'
import { processTree } from '../../../src/std/os/process-tree.ts'

it.runIf(process.platform === 'linux')(
  'finds a child that a second thread started, as uv does',
  async () => {
    // The child reports its pid, and exits when its launcher's pipe closes.
    const worker = `child_process.spawn(process.execPath, ['-e', 'console.log(String(process.pid)); process.stdin.resume()'], { stdio: ['pipe', 1, 2] })`
    const script = `new worker_threads.Worker(${JSON.stringify(`const child_process = require('child_process'); ${worker}`)}, { eval: true })`
    const launcher = spawn(process.execPath, ['-e', script])
    onTestFinished(() => void launcher.kill())
    const [line] = await once(launcher.stdout, 'data')
    expect(processTree(launcher.pid)).toEqual([launcher.pid, Number(line)])
  },
  60_000,
)
