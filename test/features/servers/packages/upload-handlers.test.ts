import { PassThrough, Readable } from 'node:stream'
import { buffer } from 'node:stream/consumers'
import { expect, it } from 'vitest'
import { handleUploads } from '../../../../src/features/servers/packages/upload/handlers.ts'
import { realDisk } from '../../../../src/node/disk.ts'
import { realClock as clock } from '../../../../src/std/clock.ts'
import { directoryWith, tarOf } from './archives.ts'

const archive = tarOf([{ path: 'main.js', text: 'main' }])

/** `failing` names the step of the cluster that rejects. */
function nodeWith({ allowCommands = true, failing = '' } = {}) {
  const steps: string[] = []
  const step = (name: string) => async () => {
    steps.push(name)
    if (name === failing) throw new Error(`${name} failed`)
  }
  const write = async (prefix, parts) => ({ key: `${prefix}digest`, bytes: (await buffer(parts)).length })
  let handler
  const operations = { register: (_, given) => (handler = given) }
  handleUploads(operations as never, {
    state: { propose: step('commit') } as never,
    blobs: { write, replicate: step('replicate'), pin: () => () => undefined },
    registry: { config: { registry: { allowCommands } } as never },
    disk: realDisk,
    dataDir: directoryWith(),
    reserveBytes: 0,
    clock,
  })
  return { steps, upload: (body = Readable.from([archive])) => handler({ archive: body }, { timeoutMs: 1000 }) }
}

it('refuses an upload where commands are refused', async () => {
  await expect(nodeWith({ allowCommands: false }).upload()).rejects.toMatchObject({ code: 'denied' })
})

it.each([['replicate', ['replicate']]])('commits nothing if the step "%s" fails', async (failing, expected) => {
  const { upload, steps } = nodeWith({ failing })
  await expect(upload()).rejects.toThrow(`${failing} failed`)
  expect(steps).toEqual(expected)
})

it('receives four uploads at a time', async () => {
  const { upload } = nodeWith()
  const bodies = Array.from({ length: 5 }, () => new PassThrough())
  const uploads = bodies.map((body) => upload(body).catch(({ code }) => code))
  expect(await Promise.race(uploads)).toBe('overloaded')
  for (const body of bodies) body.end(archive)
  expect((await Promise.all(uploads)).filter(({ digest }) => digest === 'digest')).toHaveLength(4)
  expect(await upload()).toMatchObject({ digest: 'digest', files: 1 })
})
