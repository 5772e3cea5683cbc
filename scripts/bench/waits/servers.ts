/** The waits for a server's process: when it is added, first called, updated, and after its node is killed. */
import { spawn } from 'node:child_process'
import { randomUUID } from 'node:crypto'
import { appendFileSync, cpSync, readFileSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import { waitFor } from '../../../test/wait.ts'
import { repositoryRoot } from '../../lib/node-process.ts'
import { run, type Bed, type Wait } from './bed.ts'

function addPublished(name: string, command: string, ...args: string[]): Wait {
  return {
    name: `add: ${command} ${name}`,
    beside: `a first ${command}`,
    async prepare(bed) {
      await bed.settle()
      const cache = bed.folder()
      return {
        directly: () =>
          bed.open({ command, args, cwd: bed.folder(), env: { npm_config_cache: cache, UV_CACHE_DIR: cache } }),
        through: () => bed.quorate('server', 'add', name, '--user-volumes', '--', command, ...args),
      }
    },
  }
}

/** About 3,000 files and 25 MB of real code. */
function largeProject(bed: Bed): ReturnType<Bed['project']> {
  const project = bed.project()
  for (const name of ['@modelcontextprotocol/sdk', 'zod', 'playwright-core', 'undici'])
    cpSync(path.join(repositoryRoot, 'node_modules', name), path.join(project.folder, 'vendor', name), {
      recursive: true,
    })
  return project
}

function addUpload(size: 'small' | 'large'): Wait {
  return {
    name: `add: a ${size} upload`,
    beside: 'tar, untar and its start',
    async prepare(bed) {
      await bed.settle()
      const { folder, command } = size === 'large' ? largeProject(bed) : bed.project()
      const copy = bed.folder()
      return {
        directly: () =>
          run('sh', ['-c', 'tar -C "$0" -cz . | tar -C "$1" -xz', folder, copy]).then(() => bed.open(command)),
        through: () => bed.upload(`${size}-upload`, folder),
      }
    },
  }
}

/** The edit changes the answer to a call without a text. */
const editWait: Wait = {
  name: 'watch: from a save to the new answer',
  beside: 'its start and a call',
  turns: 3,
  isNew: true,
  async prepare(bed) {
    const { folder, command } = await bed.once('watched', async () => {
      const project = bed.project()
      await bed.upload('watched', project.folder)
      await bed.call('admin', 'watched')
      const args = [bed.cli, 'server', 'update', 'watched', '--upload', project.folder, '--watch']
      const watch = spawn(process.execPath, args, { env: { ...process.env, ...bed.env }, stdio: 'ignore' })
      bed.defer(() => watch.kill('SIGINT'))
      return project
    })
    await bed.settle()
    const [file, answer] = [path.join(folder, 'server.mjs'), randomUUID()]
    const edited = readFileSync(file, 'utf8').replace(/(?<=\.text \?\? ")[^"]*/, answer)
    const isNew = async (): Promise<boolean> => JSON.stringify(await bed.call('admin', 'watched', {})).includes(answer)
    return {
      directly: () => bed.startAndCall(command),
      async through() {
        writeFileSync(file, edited)
        await waitFor('the new answer', isNew, 60_000, 50)
      },
    }
  },
}

export const serverWaits: readonly Wait[] = [
  {
    name: "a user's first call",
    beside: 'its start and a call',
    turns: 6,
    async prepare(bed) {
      const { command } = await bed.small()
      return { directly: () => bed.startAndCall(command), through: () => bed.call(bed.newUser(), 'small') }
    },
  },
  {
    name: 'update: new code, and a call',
    beside: 'its start and a call',
    turns: 2,
    async prepare(bed) {
      const { folder, command } = await bed.small()
      appendFileSync(path.join(folder, 'server.mjs'), `// ${randomUUID()}\n`)
      await bed.settle()
      return {
        directly: () => bed.startAndCall(command),
        async through() {
          await bed.quorate('server', 'update', 'small', '--upload', folder, '--set', 'rollout.healthyMs=0')
          await bed.call('admin', 'small')
        },
      }
    },
  },
  editWait,
  addUpload('small'),
  addUpload('large'),
  addPublished('memory', 'npx', '-y', '@modelcontextprotocol/server-memory'),
  addPublished('notion', 'npx', '-y', '@notionhq/notion-mcp-server'),
  addPublished('time', 'uvx', 'mcp-server-time'),
  addPublished('excel', 'uvx', 'excel-mcp-server', 'stdio'),
]

/** It leaves two nodes, so it comes last. */
export const failoverWait: Wait = {
  name: "a call after the kill of its user's node",
  beside: 'its start and a call',
  async prepare(bed) {
    const { command } = await bed.small()
    const user = bed.newUser()
    const starts = (): number[] =>
      bed.cluster.nodes.map(({ logFile }) => readFileSync(logFile, 'utf8').split('"volume-restored"').length)
    const before = starts()
    await bed.call(user, 'small')
    await bed.settle()
    const node = bed.cluster.nodes[starts().findIndex((count, at) => count !== before[at])]
    if (node === undefined) throw new Error("no node has started the user's process")
    return {
      directly: () => bed.startAndCall(command),
      async through() {
        await node.kill('SIGKILL')
        await waitFor('an answer', () => bed.call(user, 'small').catch(() => null), 60_000, 20)
      },
    }
  },
}
