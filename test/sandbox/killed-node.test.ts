/**
 * A sandbox that is still starting ends with its node. A wrapper of bubblewrap holds the start at each of its steps.
 */
import { chmodSync, existsSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import { expect, it, onTestFinished } from 'vitest'
import { startLocalCluster } from '../../scripts/lib/local-cluster.ts'
import { descendantsOf, isRunning } from '../../scripts/lib/processes.ts'
import { api } from '../e2e/server-api.ts'
import { waitFor } from '../wait.ts'
import { directoryWith, installed } from './helpers.ts'

/** Descriptor 200 is an empty pipe, which the test writes to once the node has ended. */
it.each([
  ['before bubblewrap runs', 0, 'read -u 200', ''],
  ['before bubblewrap has released its child', 1, 'head -c 65536 /dev/zero >&200', '--info-fd 200'],
  ['while that child mounts the files', 1, '', '--block-fd 200'],
])('ends a sandbox whose node is killed %s', async (_, descendants, before, option) => {
  const root = directoryWith({})
  const [wrapper, pipe, pidFile] = ['bwrap', 'pipe', 'pid'].map((name) => path.join(root, name))
  const script = `#!/bin/bash
case "$*" in *--chdir*) ;; *) exec ${installed('bwrap')} "$@" ;; esac
${installed('mkfifo')} ${pipe} && exec 200<>${pipe} && echo $$ >${pidFile}.new && ${installed('mv')} ${pidFile}.new ${pidFile}
${before.replace('head', installed('head'))}
exec ${installed('bwrap')} ${option} "$@"`
  writeFileSync(wrapper, script)
  chmodSync(wrapper, 0o755)
  const env = { PATH: `${root}:${process.env['PATH']}` }
  const cluster = await startLocalCluster({ nodes: 1, env, config: { registry: { allowCommands: true } } })
  onTestFinished(async () => {
    await cluster.stop()
    rmSync(root, { recursive: true })
  })
  const node = cluster.node('n1')
  await api(node, 'POST /servers', { name: 'deaf', command: 'sleep', args: ['600'], sandbox: { network: 'host' } })
  await waitFor('the wrapper', () => existsSync(pidFile))
  const pid = Number(readFileSync(pidFile, 'utf8'))
  const commandOf = (each) => readFileSync(`/proc/${each.pid}/comm`, 'utf8').trim()
  const isCloned = () => descendantsOf(pid).filter((each) => commandOf(each) === 'bwrap').length === descendants
  await waitFor('bubblewrap to reach that step', () =>
    Promise.resolve()
      .then(isCloned)
      .catch(() => false),
  )

  const children = node.children()
  expect(children.map((each) => each.pid)).toContain(pid)
  await node.kill('SIGKILL')
  if (option !== '--info-fd 200') writeFileSync(pipe, '\n', { flag: 'r+' })
  await waitFor('the sandbox to end', () => !children.some(isRunning))
})
